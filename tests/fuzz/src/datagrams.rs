//! Feeds arbitrary datagrams to a leader, follower or candidate. Whatever it receives, it must
//! never drop what it has stored or committed, or report state before storing it. A forged report of
//! a rollback stops it.

use std::sync::OnceLock;

use coracle_search::member::{Event, Member, NODES, REMINDER, Settings};
use coracle_search::start::members;

use crate::input::{Input, address, forge};

/// The first byte selects the member. Each datagram then starts with a byte that selects its form.
///
/// # Panics
/// If the member breaks one of these rules.
pub fn run(bytes: &[u8]) {
    let mut input = Input(bytes);
    let (members, addresses) = cluster();
    let place = usize::from(input.byte()) % NODES;
    let (mut member, addresses) = (members[place].clone(), &addresses[place]);
    while let Some(kind) = input.next() {
        let (command, forged);
        let event = match kind % 8 {
            0 => Event::Wait,
            1 => Event::Arrival(input.run()),
            2 => Event::Write,
            3 => {
                command = [kind];
                Event::Propose(&command)
            }
            _ => {
                let from = &addresses[usize::from(kind >> 3) % addresses.len()];
                forged = forge(from, input.byte(), input.byte(), input.run());
                Event::Arrival(&forged)
            }
        };
        let is_reminder = matches!(event, Event::Arrival([_, REMINDER, ..]));
        match member.step(event, kind & 64 != 0) {
            Ok(_) => {}
            // A member believes a peer that says it has lost entries, and stops with its data intact.
            Err(_) if is_reminder && member.is_rolled_back() => return,
            Err(why) => panic!("{why}"),
        }
    }
}

type Cluster = ([Member; NODES], [Vec<Vec<u8>>; NODES]);

/// The members of a formed cluster, and the headers that the others use for each.
fn cluster() -> &'static Cluster {
    static CLUSTER: OnceLock<Cluster> = OnceLock::new();
    CLUSTER.get_or_init(|| {
        let members = members(Settings::three(1200)).expect("a cluster begins well");
        let mut addresses: [Vec<Vec<u8>>; NODES] = Default::default();
        let mut busy = members.clone();
        for _ in 0..4 {
            for place in 0..NODES {
                let mut sent = busy[place].step(Event::Wait, false).expect("all is well").sent;
                while let Some((to, datagram)) = sent.pop() {
                    let known = address(&datagram).to_vec();
                    // Headers differ only in their numbers, which are replaced anyway.
                    let has = addresses[to].iter().any(|it| it[9..] == known[9..]);
                    if !has {
                        addresses[to].push(known);
                    }
                    let answer = busy[to].step(Event::Arrival(&datagram), false);
                    sent.extend(answer.expect("all is well").sent);
                }
            }
        }
        assert!(addresses.iter().all(|known| known.len() >= 2), "each is addressed by both others");
        (members, addresses)
    })
}
