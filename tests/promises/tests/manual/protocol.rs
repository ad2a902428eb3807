//! "The protocol alone" in `docs/embed/rust.md`.

use std::cell::RefCell;

use coracle::rand_core::{Rng, UnwrapErr};
use coracle::{
    Array, Checksum, ClusterId, Dropped, NodeId, Options, Output, Raft, Received, SetupError,
    Ticks, Timing,
};
use getrandom::SysRng;

#[test]
fn three_members_apply_a_command() {
    let mut nodes = [1, 2, 3].map(|id| start(id, UnwrapErr(SysRng)).unwrap());
    let (network, applied) = (RefCell::new(Vec::new()), RefCell::new(Vec::new()));
    let mut is_proposed = false;
    for now in (0..2000).map(Ticks) {
        let arrived: Vec<(NodeId, Vec<u8>)> = network.take();
        for (id, node) in (1..).map(NodeId).zip(&mut nodes) {
            is_proposed = is_proposed || node.propose(b"dawn").is_ok();
            let own = arrived.iter().filter(|(to, _)| *to == id).map(|(_, bytes)| Some(&bytes[..]));
            for received in own.chain([None]) {
                let send = |to, bytes: &[u8]| network.borrow_mut().push((to, bytes.to_vec()));
                let apply = |command: &[u8]| applied.borrow_mut().push(command.to_vec());
                turn(node, now, received, send, apply, |why| println!("{why:?}"));
            }
        }
    }
    assert_eq!(applied.take().iter().filter(|command| *command == b"dawn").count(), 3);

    let node = &mut nodes[0];
    node.tick(Ticks(1));
    assert!(node.next_timeout().is_some());
    let stray = node.step(b"stray");
    assert!(!matches!(stray, Ok(Received::Peer | Received::Client { .. } | Received::Piece(_))));
    _ = Member::<UnwrapErr<SysRng>>::read;
}

type Member<R> = Raft<Array<4096, 128>, R, Checksum, 4>;

fn start<R: Rng>(id: u32, random: R) -> Result<Member<R>, SetupError> {
    let options = Options::new(ClusterId(7), NodeId(id), Timing::from_heartbeat(Ticks(50)));
    Raft::new(
        &options,
        &[NodeId(id % 3 + 1), NodeId((id + 1) % 3 + 1)],
        Array::zeroed(),
        random,
        Checksum,
    )
}

/// Call this for each datagram that arrives, and when `node.next_timeout()` has passed.
fn turn<R: Rng>(
    node: &mut Member<R>,
    now: Ticks,
    received: Option<&[u8]>,
    send: impl Fn(NodeId, &[u8]),
    apply: impl Fn(&[u8]),
    log: impl Fn(Dropped),
) {
    node.tell_time(now);
    if let Some(Err(why)) = received.map(|datagram| node.step(datagram)) {
        log(why);
    }
    let mut buffer = [0; 1200];
    while let Some(output) = node.poll() {
        match output {
            Output::Transmit(datagram) => match (datagram.to(), datagram.write(&mut buffer)) {
                (to, Ok(length)) if length > 0 => send(to, &buffer[..length]),
                _ => {} // nothing left to send
            },
            Output::Persist(write) => write.done(), // with a disk: after the sync
            Output::Apply(command) => {
                apply(command.entry().map_or(&[], |entry| entry.data));
                command.done();
            }
            Output::Reads(_) => {} // reads started with `node.read()` are ready
            Output::Install(_) | Output::Chunk(_) => {} // only with snapshots
            Output::Failed(violation) => panic!("the node has stopped: {violation:?}"),
        }
    }
}
