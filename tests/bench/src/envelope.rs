//! The cost of sealing and opening a datagram.

use coracle::{
    Address, Destination, ENVELOPE_BYTES, ENVELOPE_FRONT, Envelope, Key, MEETING_BYTES, NodeId,
    Opened, Ticks,
};

use crate::cluster::Traffic;
use crate::figures::{Figures, Measurement};

type Member = Envelope<u8, 2, 1>;

/// Seals `operations` datagrams of this length on one member and opens them on another.
///
/// # Panics
/// If a datagram does not arrive intact.
pub fn datagrams(bytes: usize, operations: u64) -> Figures {
    let [mut one, mut two] = [1, 2].map(|id: u8| {
        let keys = [Key::Member([7; 32])];
        Member::new(&keys, [id; 16], Some(NodeId(id.into())), Ticks(1)).expect("the key is good")
    });
    let to_two = Destination::Peer(NodeId(2), Address::EMPTY);
    let mut meeting = [0; MEETING_BYTES];
    assert!(one.greet(to_two, &mut meeting));
    for (from, receiver) in [(1, &mut two), (2, &mut one)] {
        let opened = receiver.open(from, &mut meeting);
        assert!(matches!(opened, Ok(Opened::Answer { .. })), "{opened:?}");
    }
    let proven = two.open(1, &mut meeting);
    assert!(matches!(proven, Ok(Opened::Met(_))), "{proven:?}");

    let mut buffer = vec![9; bytes + ENVELOPE_BYTES];
    let mut traffic = Traffic::default();
    let measurement = Measurement::start(traffic);
    for _datagram in 0..operations {
        let sealed = one.seal(to_two, &mut buffer, bytes).expect("they have met");
        traffic.datagrams += 1;
        traffic.bytes += sealed.len() as u64;
        let opened = two.open(1, &mut buffer);
        assert_eq!(opened, Ok(Opened::Datagram(ENVELOPE_FRONT..ENVELOPE_FRONT + bytes)));
    }
    let figures = measurement.end(traffic, operations);
    assert!(buffer[ENVELOPE_FRONT..][..bytes].iter().all(|byte| *byte == 9));
    figures
}
