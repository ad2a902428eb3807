//! Failures of a cluster at rest, and how soon another command must run after each.

use coracle_devices::chance::Chance;

use super::world::{Verdict, World};
use coracle_world::clock::SECOND;

/// A failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scene {
    CommandEnds,
    HolderDies,
    HolderIsCutOff,
    HolderIsStopped,
    LeaderDies,
    HolderAndLeaderDie,
    HolderAndNextDie,
    AllRestart,
    AllLoseAll,
    OneSurvives,
}

impl Scene {
    /// All scenes.
    pub const ALL: [Self; 10] = [
        Self::CommandEnds,
        Self::HolderDies,
        Self::HolderIsCutOff,
        Self::HolderIsStopped,
        Self::LeaderDies,
        Self::HolderAndLeaderDie,
        Self::HolderAndNextDie,
        Self::AllRestart,
        Self::AllLoseAll,
        Self::OneSurvives,
    ];

    /// Draws a scene that this cluster can play.
    pub fn any(world: &World, chance: &mut Chance) -> Self {
        let has_disk = world.servers[0].has_disk();
        loop {
            let scene = chance.pick(&Self::ALL);
            let is_possible = match scene {
                Self::AllRestart => has_disk,
                Self::AllLoseAll => !has_disk,
                Self::LeaderDies | Self::HolderAndLeaderDie | Self::OneSurvives => {
                    world.alone.is_none()
                }
                _ => true,
            };
            if is_possible {
                return scene;
            }
        }
    }

    /// The failover deadline in milliseconds; `None` if the running command must continue.
    #[must_use]
    pub const fn longest(self) -> Option<u64> {
        match self {
            Self::CommandEnds => Some(800),
            Self::HolderDies | Self::HolderIsCutOff | Self::HolderIsStopped => Some(10_900),
            Self::HolderAndLeaderDie => Some(11_500),
            Self::HolderAndNextDie => Some(12_000),
            Self::AllLoseAll => Some(13_000),
            Self::OneSurvives => Some(13_000),
            Self::LeaderDies | Self::AllRestart => None,
        }
    }

    /// Causes the failure and waits for the failover. Returns the milliseconds until another command ran.
    ///
    /// # Errors
    /// If a promise is broken, or the failover is late.
    pub fn play(self, world: &mut World) -> Result<Option<u64>, String> {
        let Some(holder) = world.running() else { return Err("nobody runs".to_owned()) };
        world.say(|| format!("{self:?}: holder {holder}"));
        let (from, before) = (world.now, world.started.len());
        self.happen(world, holder)?;
        // Wait past the bound, to report how late it is.
        let end = from + if self.longest().is_some() { 30 * SECOND } else { 16 * SECOND };
        while world.started.len() == before && world.now < end {
            world.run_until(world.now + SECOND / 100)?;
        }
        let after = world.started.get(before).map(|(at, _)| (at - from) / 1000);
        match (self.longest(), after) {
            (None, None) if world.holders[holder].runs(world.now) => Ok(None),
            (None, _) => Err(format!("{self:?}: the holder did not go on")),
            (Some(longest), Some(after)) if after <= longest => Ok(Some(after)),
            (Some(_), Some(after)) => {
                Err(format!("{self:?}: another command runs only after {after} ms"))
            }
            (Some(_), None) => Err(format!("{self:?}: no other command runs")),
        }
    }

    fn happen(self, world: &mut World, holder: usize) -> Verdict {
        let leader = world.leader().unwrap_or(0);
        let next = (0..world.holders.len())
            .find(|at| world.holders[*at].ahead(world.now).is_some_and(|ahead| ahead == 1));
        match self {
            Self::CommandEnds => {
                world.holders[holder].end_command(world.now);
                world.wake(holder);
            }
            Self::HolderDies => world.holders[holder].die(),
            Self::HolderIsCutOff => {
                let side = world.servers.len() + holder;
                world.sides[side] = 9;
            }
            Self::HolderIsStopped => world.pause_holder(holder, 100 * SECOND),
            Self::LeaderDies => world.kill(leader, 100 * SECOND),
            Self::HolderAndLeaderDie => {
                world.holders[holder].die();
                world.kill(leader, 100 * SECOND);
            }
            Self::HolderAndNextDie => {
                world.holders[holder].die();
                if let Some(next) = next {
                    world.holders[next].die();
                }
            }
            Self::AllRestart | Self::AllLoseAll => {
                for place in 0..world.servers.len() {
                    let down = world.chance.below(SECOND);
                    world.kill(place, down);
                }
            }
            Self::OneSurvives => {
                let count = world.servers.len();
                let survivor = world.chance.place(count);
                world.recover(survivor)?;
            }
        }
        Ok(())
    }
}
