//! The benchmark's workloads.

use std::ops::Range;

use coracle::{Checksum, Seal, SessionId, Ticks};

use crate::cluster::{Cluster, IDS, Member};
use crate::command::Commands;
use crate::envelope;
use crate::figures::{Figures, Measurement};
use crate::node::NodeMember;
use crate::raft::RaftMember;
use crate::sealing::{Fast, Plain, Sealing};
use crate::setup::{HEARTBEAT, Setup};

/// A workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mode {
    /// Raft: one command at a time, each after the leader has applied the last.
    One,
    /// Raft: batches of 64 commands, each after the leader has applied the last.
    Batch64,
    /// Like one, but through Node with the key-value command.
    NodeOne,
    /// Like batch64, but through Node with the key-value command.
    NodeBatch64,
    /// Node: 64 clients, each with one command in flight.
    Clients64,
    /// Node: 1000 clients, each with one command in flight.
    Clients1000,
    /// Raft: a follower's tick in which nothing is due.
    TickFollower,
    /// Raft: a heartbeat and its replies in an idle cluster.
    TickCluster,
    /// Seals a datagram with a key, and opens it.
    Envelope,
}

/// Runs `operations` commands (or ticks, or rounds) and returns the cost of one.
///
/// # Panics
/// If a request is refused, or the three nodes end in different states.
pub fn run(mode: Mode, setup: &Setup, operations: u64) -> Figures {
    match setup.sealing {
        Sealing::Ser => run_with(mode, setup, Plain, operations),
        Sealing::Sealed => run_with(mode, setup, Checksum, operations),
        Sealing::Fast => run_with(mode, setup, Fast, operations),
    }
}

fn run_with<S: Seal + Copy>(mode: Mode, setup: &Setup, seal: S, operations: u64) -> Figures {
    let rafts = || Cluster::form(IDS.map(|id| RaftMember::new(id, setup, seal)));
    let nodes = || Cluster::form(IDS.map(|id| NodeMember::<S>::new(id, setup, seal)));
    match mode {
        Mode::One => commands(rafts(), setup, 1, operations),
        Mode::Batch64 => commands(rafts(), setup, BATCH, operations),
        Mode::NodeOne => commands(nodes(), setup, 1, operations),
        Mode::NodeBatch64 => commands(nodes(), setup, BATCH, operations),
        Mode::Clients64 => clients(setup, seal, 64, operations),
        Mode::Clients1000 => clients(setup, seal, 1000, operations),
        Mode::TickFollower => follower_ticks(rafts(), operations),
        Mode::TickCluster => heartbeats(rafts(), setup, operations),
        Mode::Envelope => envelope::datagrams(setup.bytes, operations),
    }
}

/// Measures commands that are proposed `batch` at a time.
///
/// # Panics
/// If a command is refused, or the three members end in different states.
pub fn commands<M: Member>(
    mut cluster: Cluster<M>,
    setup: &Setup,
    batch: u64,
    operations: u64,
) -> Figures {
    let mut commands = Commands::new(setup.bytes);
    replicate(&mut cluster, &mut commands, batch, setup.after);
    let measurement = Measurement::start(cluster.traffic());
    replicate(&mut cluster, &mut commands, batch, operations);
    let figures = measurement.end(cluster.traffic(), operations);
    cluster.assert_equal();
    figures
}

/// Proposes `batch` commands at a time and drives until the leader has applied them. Followers
/// learn of the commit with the next batch.
#[inline(never)]
fn replicate<M: Member>(cluster: &mut Cluster<M>, commands: &mut Commands, batch: u64, total: u64) {
    let mut last = cluster.leader().applied();
    let mut compact_after = COMPACT_EVERY;
    let mut done = 0;
    while done < total {
        let count = batch.min(total - done);
        let leader = cluster.leader();
        for _command in 0..count {
            leader.propose(commands.next());
        }
        cluster.drive();
        last = last.plus(count);
        assert_eq!(cluster.leader().applied(), last, "the leader has applied what was proposed");
        done += count;
        if done >= compact_after {
            compact_after += COMPACT_EVERY;
            cluster.compact();
        }
    }
}

/// Each of `count` clients sends one command, and the next once all have their answers.
fn clients<S: Seal + Copy>(setup: &Setup, seal: S, count: usize, operations: u64) -> Figures {
    let member = |id| Box::new(NodeMember::<S, 1024>::new(id, setup, seal));
    let mut cluster = Cluster::form(IDS.map(member));
    let mut sessions = Vec::new();
    for client in 0..count {
        cluster.leader().open(client);
        cluster.drive();
        // A session's id is the index of the entry that opened it.
        sessions.push(SessionId(cluster.leader().applied().0));
    }
    let mut commands = Commands::new(setup.bytes);
    let mut send = |cluster: &mut Cluster<Box<NodeMember<S, 1024>>>, sequences: Range<u64>| {
        for sequence in sequences {
            for (client, session) in sessions.iter().enumerate() {
                cluster.leader().command(client, *session, sequence, commands.next());
            }
            cluster.drive();
        }
    };
    let first = 1 + setup.after.div_ceil(count as u64);
    let rounds = operations.div_ceil(count as u64);
    send(&mut cluster, 1..first);
    let measurement = Measurement::start(cluster.traffic());
    let before = cluster.answered;
    send(&mut cluster, first..first + rounds);
    assert_eq!(cluster.answered - before, rounds * count as u64, "each command has one answer");
    let figures = measurement.end(cluster.traffic(), rounds * count as u64);
    cluster.assert_equal();
    figures
}

fn follower_ticks<M: Member>(mut cluster: Cluster<M>, operations: u64) -> Figures {
    let measurement = Measurement::start(cluster.traffic());
    let follower = cluster.follower();
    for _tick in 0..operations {
        follower.tick(Ticks(1));
    }
    let figures = measurement.end(cluster.traffic(), operations);
    cluster.assert_equal();
    figures
}

fn heartbeats<M: Member>(mut cluster: Cluster<M>, setup: &Setup, operations: u64) -> Figures {
    replicate(&mut cluster, &mut Commands::new(setup.bytes), 1, setup.after);
    let measurement = Measurement::start(cluster.traffic());
    for _round in 0..operations {
        cluster.pass(HEARTBEAT);
        cluster.drive();
    }
    let figures = measurement.end(cluster.traffic(), operations);
    cluster.assert_equal();
    figures
}

/// Commands per batch.
pub const BATCH: u64 = 64;

/// Commands between two compactions.
const COMPACT_EVERY: u64 = 1024;
