//! Loses, duplicates, modifies and redirects sealed datagrams between three members, while time
//! passes and members restart. A member must accept only unmodified datagrams that were sealed for
//! it, and each only once.

use std::collections::HashSet;

use coracle::{
    Address, Destination, ENVELOPE_BYTES, ENVELOPE_FRONT, Envelope, Key, MEETING_BYTES, NodeId,
    Opened, Ticks,
};

use crate::input::Input;

const MEMBERS: usize = 3;

struct Network {
    members: Vec<Envelope<u32, 4, 3>>,
    starts: u8,
    /// Every datagram sent: sender, receiver and bytes.
    sent: Vec<(usize, usize, Vec<u8>)>,
    /// Datagrams sealed for the receiver's current process and not yet accepted.
    open: HashSet<(usize, u32)>,
    texts: u32,
}

/// Each byte is an event.
///
/// # Panics
/// If a datagram is wrongly accepted.
pub fn run(bytes: &[u8]) {
    let mut input = Input(bytes);
    let mut network = Network {
        members: (0..MEMBERS).map(|place| start(place, 0)).collect(),
        starts: 0,
        sent: Vec::new(),
        open: HashSet::new(),
        texts: 0,
    };
    while let Some(kind) = input.next() {
        let place = usize::from(kind >> 3) % MEMBERS;
        let other = (place + 1 + usize::from(kind >> 7)) % MEMBERS;
        match kind % 8 {
            0 | 1 => network.say(place, other),
            2 => network.members[place].tick(Ticks(1 + u64::from(input.byte()))),
            3 if kind > 230 => network.restart(place),
            3 => network.arrive(input.word(), None, None),
            4 => {
                let change = (input.word(), input.byte());
                network.arrive(input.word(), None, Some(change));
            }
            5 => network.arrive(input.word(), Some(place), None),
            6 => {
                let opened = network.members[place].open(1, &mut input.run().to_vec());
                assert!(!matches!(opened, Ok(Opened::Datagram(_))), "noise is taken");
            }
            // Deliver the newest datagrams and their replies.
            _ => (0..4).for_each(|_| network.arrive(0, None, None)),
        }
    }
}

fn start(place: usize, start: u8) -> Envelope<u32, 4, 3> {
    let mut salt = [start; 16];
    salt[0] = place as u8;
    let keys = [Key::Member([7; 32])];
    Envelope::new(&keys, salt, Some(name(place)), Ticks(10)).expect("the key is in order")
}

fn name(place: usize) -> NodeId {
    NodeId(place as u32 + 1)
}

impl Network {
    fn say(&mut self, from: usize, to: usize) {
        let destination = Destination::Peer(name(to), Address::EMPTY);
        let mut greeting = [0; MEETING_BYTES];
        if self.members[from].greet(destination, &mut greeting) {
            self.sent.push((from, to, greeting.to_vec()));
        }
        self.texts += 1;
        let text = self.texts.to_le_bytes();
        let mut buffer = [0; 4 + ENVELOPE_BYTES];
        buffer[ENVELOPE_FRONT..][..4].copy_from_slice(&text);
        if let Some(range) = self.members[from].seal(destination, &mut buffer, 4) {
            self.sent.push((from, to, buffer[range].to_vec()));
            self.open.insert((to, self.texts));
        }
    }

    /// Delivers the datagram that is `age` from the newest, optionally redirected or modified.
    fn arrive(&mut self, age: usize, elsewhere: Option<usize>, change: Option<(usize, u8)>) {
        let Some(last) = self.sent.len().checked_sub(1) else { return };
        let (from, to, mut bytes) = self.sent[last - age % (last + 1)].clone();
        let receiver = elsewhere.unwrap_or(to);
        let mut is_changed = false;
        if let Some((at, by)) = change {
            let length = bytes.len();
            bytes[at % length] ^= by;
            is_changed = by != 0;
        }
        match self.members[receiver].open(from as u32 + 1, &mut bytes) {
            Ok(Opened::Datagram(range)) => {
                assert!(!is_changed, "a changed datagram is taken");
                assert_eq!(receiver, to, "a datagram for another member is taken");
                let text = bytes[range].try_into().expect("a text has four bytes");
                let is_open = self.open.remove(&(receiver, u32::from_le_bytes(text)));
                assert!(
                    is_open,
                    "a datagram is taken twice, or by another process than it was for"
                );
            }
            Ok(Opened::Answer { length, .. }) => {
                assert!(!is_changed, "a changed greeting is answered");
                self.sent.push((receiver, from, bytes[..length].to_vec()));
            }
            Ok(Opened::Met(_)) => assert!(!is_changed, "a changed proof counts"),
            Err(_) => {}
        }
    }

    fn restart(&mut self, place: usize) {
        self.starts = self.starts.saturating_add(1);
        if self.starts < u8::MAX {
            self.members[place] = start(place, self.starts);
            self.open.retain(|(to, _)| *to != place);
        }
    }
}
