//! What a seed decides before its run starts: the dimensions, and the cluster.

use std::time::Duration;

use clap::ValueEnum;
use coracle::{Lease, Ticks, Timing};
use coracle_devices::chance::Chance;
use coracle_machines::store::Capacity;

use coracle_world::{Naming, Spec};

/// An optional feature or fault of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Dimension {
    /// Members store nothing.
    NoDisks,
    /// Some voters are witnesses.
    Witnesses,
    /// Without disks, a majority may restart also where there are witnesses or learners.
    MixedLosses,
    /// Datagrams are sealed.
    Seals,
    /// Heartbeats are slow, as with the profiles `wan` and `quiet`.
    Profiles,
    /// Reads are served under a leader's lease.
    ReadLeases,
    /// Every sync takes up to 400 ms.
    SlowDisks,
    /// Members know each other by name.
    Names,
    /// A machine's own name resolves to 127.0.1.1, as on Debian.
    OwnNames,
    /// A majority forms the cluster.
    FirstStart,
    /// A minority fails soon after the start.
    EarlyFailure,
    /// Clients use only `set` and `get` at first.
    LateLevel,
    /// Members start with the state machine of level 1, and are upgraded.
    Upgrades,
    /// Clients know only some of the members.
    FewServers,
    /// The store fills up to many times the size of the log, and a member restarts.
    LargeStores,
    /// Keys and leases expire.
    Expiry,
    /// The network and the machines fail as in the core's simulator.
    Storms,
    /// A minority fails, and the rest must serve.
    Minorities,
    /// A majority fails, and errors must say so.
    Majorities,
    /// Disks fill up.
    FullDisks,
    /// The disks of a majority hang.
    HungDisks,
    /// The store fills up.
    FullStores,
    /// Members are restarted one by one.
    Restarts,
    /// Members are added, replaced and removed.
    Changes,
    /// The operator adds witnesses without counting them.
    SpareWitnesses,
    /// Keys are rotated.
    Rotations,
    /// A member loses its directory, or is restored from an earlier copy.
    Restores,
    /// One survivor starts a new cluster.
    Recoveries,
    /// A member gets another address.
    Moves,
    /// Clients replace a directory in long transactions that delete it by prefix.
    Bulk,
    /// A member's address goes to another member, or to a node of another cluster.
    Takeovers,
    /// Members are demoted and promoted, and waiting nodes are added.
    Roles,
    /// The cluster is destroyed in a storm, and recovered from the best survivor.
    Disasters,
    /// Servers beside a witness run with `--copies 2`.
    Copies,
    /// Backups are taken under load, and a new cluster starts from one.
    Backups,
    /// A start waits for up to three seconds, while datagrams queue.
    SlowStarts,
    /// Election timeouts are 3 to 4 s, with the usual heartbeat.
    LongElections,
    /// One server founds the cluster alone, and later starts with that command line but without its data.
    Outgrowth,
    /// Under read leases, voters restart with a shorter heartbeat while the leader is cut off.
    Retuning,
    /// A server has `--never-lead` while the leader hands over.
    Reluctance,
    /// Clients set keys to long values, some of them twice in one transaction, and list and watch them.
    Ledger,
    /// Members apply one command per round, as they do when commands are slow.
    SlowCommands,
    /// A member starts with an empty directory, and later with its own again.
    Directories,
    /// A server has `--never-lead` from the start, whatever else happens.
    NeverLead,
    /// A leader is cut off while it adds a member.
    FailedAdds,
}

/// Dimensions that all runs have, and those that none has. The seed decides the rest.
#[derive(Clone, Debug, Default)]
pub struct Choice {
    pub with: Vec<Dimension>,
    pub without: Vec<Dimension>,
}

/// The cluster of a run.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    dimensions: Vec<Dimension>,
    pub servers: u32,
    pub witnesses: u32,
    /// The options that all members share.
    pub spec: Spec,
}

impl Dimension {
    /// How many runs in a thousand have it.
    const fn share(self) -> u64 {
        match self {
            Self::Storms | Self::MixedLosses => 900,
            Self::Minorities | Self::Changes | Self::Expiry | Self::Copies => 600,
            Self::FewServers | Self::Restarts | Self::FullDisks | Self::Majorities => 400,
            Self::Rotations | Self::Restores | Self::Moves | Self::SpareWitnesses => 400,
            Self::NoDisks | Self::Witnesses | Self::Names | Self::FirstStart => 300,
            Self::Bulk | Self::LateLevel | Self::EarlyFailure | Self::OwnNames => 300,
            Self::Seals | Self::ReadLeases | Self::HungDisks | Self::FullStores => 200,
            Self::Profiles | Self::SlowDisks | Self::Upgrades | Self::Recoveries => 150,
            Self::Takeovers | Self::Roles | Self::Disasters | Self::Backups => 250,
            Self::SlowStarts | Self::Outgrowth | Self::Reluctance | Self::Ledger => 250,
            Self::Directories | Self::NeverLead => 250,
            Self::SlowCommands | Self::FailedAdds => 200,
            Self::LargeStores | Self::LongElections | Self::Retuning => 50,
        }
    }
}

impl Plan {
    pub fn draw(seed: u64, choice: &Choice) -> Self {
        let chance = &mut Chance::new(seed, 3);
        let mut dimensions = Dimension::value_variants().to_vec();
        // Each one is drawn, so that leaving one out changes no other.
        dimensions.retain(|it| {
            // Streams of their own keep the runs of the seeds that tests name.
            let is_drawn = match (*it as u64).checked_sub(Dimension::Takeovers as u64) {
                Some(later) => Chance::new(seed, 9 + later).permille(it.share()),
                None => chance.permille(it.share()),
            };
            (is_drawn || choice.with.contains(it)) && !choice.without.contains(it)
        });
        if !dimensions.contains(&Dimension::Witnesses) {
            dimensions.retain(|it| *it != Dimension::Copies);
        }
        if dimensions.contains(&Dimension::Retuning) {
            dimensions.retain(|it| *it != Dimension::LongElections);
            dimensions.extend([Dimension::ReadLeases, Dimension::Profiles]);
        }
        // Without disks the voters are fixed, and a first level has no witnesses that join.
        if dimensions.iter().any(|it| matches!(it, Dimension::NoDisks | Dimension::Upgrades)) {
            dimensions.retain(|it| *it != Dimension::Outgrowth);
        }
        let has = |dimension| dimensions.contains(&dimension);
        let (servers, witnesses) = if has(Dimension::Witnesses) {
            chance.pick(&[(2, 1), (2, 1), (2, 1), (3, 2), (1, 1), (2, 2)])
        } else {
            (chance.pick(&[1, 2, 3, 3, 3, 3, 3, 4, 5, 5]), 0)
        };
        let second = Ticks(1_000_000);
        let profile = chance.pick(&[Timing::wan(second), Timing::quiet(second)]);
        let slow_sync = Duration::from_millis(chance.pick(&[20, 100, 400]));
        let usual = Spec::default();
        let has_disk = !has(Dimension::NoDisks);
        let spec = Spec {
            has_disk,
            timing: match (has(Dimension::LongElections), has(Dimension::Profiles)) {
                (true, _) => Timing {
                    election_min: second.times(3),
                    election_max: second.times(4),
                    ..usual.timing
                },
                (false, true) => profile,
                (false, false) => usual.timing,
            },
            start_delay: Duration::from_secs(if has(Dimension::SlowStarts) { 3 } else { 0 }),
            sync: if has_disk && has(Dimension::SlowDisks) { slow_sync } else { usual.sync },
            lease: has(Dimension::ReadLeases).then_some(Lease::new(25)),
            naming: match (has(Dimension::Names), has(Dimension::OwnNames), chance.coin()) {
                (true, true, _) => Naming::Debian,
                (true, false, _) => Naming::Names,
                (false, _, true) => Naming::Addresses,
                (false, _, false) => Naming::Wildcard,
            },
            log: chance.pick(&[(16 << 10, 64), (32 << 10, 128), (64 << 10, 512)]),
            capacity: if has(Dimension::LargeStores) {
                Capacity { keys: 1024, bytes: 256 << 10 }
            } else {
                Capacity { keys: 256, bytes: 48 << 10 }
            },
            has_slow_commands: has(Dimension::SlowCommands),
            resets: chance.coin() && !has_disk,
            ..usual
        };
        Self { dimensions, servers, witnesses, spec }
    }

    pub fn has(&self, dimension: Dimension) -> bool {
        self.dimensions.contains(&dimension)
    }

    /// The time that an election takes at most if no vote is split.
    pub fn election(&self) -> Duration {
        Duration::from_micros(self.spec.timing.election_max.0) + 6 * self.spec.sync
    }

    /// The time within which a healthy majority completes any operation, elections included.
    pub fn bound(&self) -> Duration {
        10 * self.election() + Duration::from_secs(3) + self.spec.start_delay
    }
}
