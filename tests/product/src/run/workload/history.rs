//! The operations on registers and the events of watches, and whether one order explains them.
//!
//! Every write has a value of its own, so each read names the write that it saw. A register is then
//! linearizable exactly if no two writes must each come before the other (Gibbons and Korach,
//! *Testing Shared Memories*). That needs no search. Versions must follow the same order.

use std::collections::{BTreeMap, BTreeSet};

use coracle::Epoch;

/// The number of a write, which its value contains.
pub type WriteId = usize;

/// A position in the order of all calls and returns.
pub type Moment = u64;

/// The outcome reported to the client of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Unknown,
    NothingHappened,
    Applied { epoch: Epoch, version: u64, returned: Moment },
}

#[derive(Clone, Copy, Debug)]
struct Write {
    key: u8,
    called: Moment,
    /// The write whose value a conditional one requires.
    expects: Option<WriteId>,
    outcome: Outcome,
}

/// A read that was answered.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    pub key: u8,
    pub called: Moment,
    pub epoch: Epoch,
    /// `None` if the key was not set.
    pub saw: Option<WriteId>,
    /// `None` before level 2.
    pub version: Option<u64>,
}

/// The events of one watch.
#[derive(Clone, Debug)]
pub struct Watched {
    pub epoch: Epoch,
    /// The first version that it covers.
    pub from: u64,
    /// Versions, and the writes whose values came with them. A long value may be forgotten.
    pub events: Vec<(u64, Option<WriteId>)>,
}

/// All operations of a run.
#[derive(Clone, Debug, Default)]
pub struct History {
    writes: Vec<Write>,
    reads: Vec<(Read, Moment)>,
    pub watches: Vec<Watched>,
    moments: Moment,
}

/// A write together with the operations that saw it.
#[derive(Clone, Copy, Debug)]
struct Zone {
    first_return: Moment,
    last_call: Moment,
    version: Option<u64>,
}

impl History {
    pub const fn moment(&mut self) -> Moment {
        self.moments += 1;
        self.moments
    }

    /// Records the call of a write. Its outcome is unknown until [`end_write`](Self::end_write).
    pub fn begin_write(&mut self, key: u8, expects: Option<WriteId>) -> WriteId {
        let called = self.moment();
        self.writes.push(Write { key, called, expects, outcome: Outcome::Unknown });
        self.writes.len() - 1
    }

    pub fn end_write(&mut self, id: WriteId, outcome: Outcome) {
        self.writes[id].outcome = outcome;
    }

    #[must_use]
    pub fn outcome(&self, id: WriteId) -> Outcome {
        self.writes[id].outcome
    }

    /// Records a read that returns now.
    pub fn read(&mut self, read: Read) {
        let returned = self.moment();
        self.reads.push((read, returned));
    }

    /// The epochs in which operations were answered.
    #[must_use]
    pub fn epochs(&self) -> BTreeSet<u64> {
        let reads = self.reads.iter().map(|(read, _)| read.epoch.0);
        reads.chain(self.applied().map(|(_, epoch, _)| epoch.0)).collect()
    }

    fn applied(&self) -> impl Iterator<Item = (WriteId, Epoch, u64)> {
        self.writes.iter().enumerate().filter_map(|(id, write)| match write.outcome {
            Outcome::Applied { epoch, version, .. } => Some((id, epoch, version)),
            Outcome::Unknown | Outcome::NothingHappened => None,
        })
    }

    /// Checks each key in each epoch, and each watch.
    ///
    /// # Errors
    /// The operations that no order explains.
    pub fn check(&self) -> Result<(), String> {
        let keys: BTreeSet<u8> = self.writes.iter().map(|write| write.key).collect();
        for epoch in self.epochs() {
            for key in &keys {
                let checked = self.check_key(Epoch(epoch), *key);
                checked.map_err(|why| format!("key {key} is not linearizable: {why}"))?;
            }
        }
        let check = |watched| self.check_watch(watched).map_err(|why| format!("a watch {why}"));
        self.watches.iter().try_for_each(check)
    }

    fn check_key(&self, epoch: Epoch, key: u8) -> Result<(), String> {
        let mut zones = BTreeMap::new();
        let mut replaced = BTreeSet::new();
        for (id, _, version) in self.applied().filter(|(_, of, _)| *of == epoch) {
            let write = self.writes[id];
            let Outcome::Applied { returned, .. } = write.outcome else { continue };
            if write.key != key {
                continue;
            }
            let read =
                Read { key, called: write.called, epoch, saw: Some(id), version: Some(version) };
            self.observe(&mut zones, read, returned)?;
            if let Some(expected) = write.expects {
                self.observe(
                    &mut zones,
                    Read { saw: Some(expected), version: None, ..read },
                    returned,
                )?;
                if !replaced.insert(expected) {
                    return Err(format!("two conditional writes replaced write {expected}"));
                }
            }
        }
        for (read, returned) in
            self.reads.iter().filter(|(it, _)| (it.epoch, it.key) == (epoch, key))
        {
            self.observe(&mut zones, *read, *returned)?;
        }
        // A key is never deleted, so it can be unset only at first.
        for (one, before) in &zones {
            let is_after = |(other, after): &(&_, &Zone)| {
                *other != one && before.first_return < after.last_call
            };
            for (other, after) in zones.iter().filter(is_after) {
                let falls = before.version.zip(after.version).is_some_and(|(old, new)| old >= new);
                if after.first_return < before.last_call || falls {
                    return Err(format!(
                        "writes {one:?} {before:?} and {other:?} {after:?} have no order"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Adds an operation that saw a value to the zone of that value.
    fn observe(
        &self,
        zones: &mut BTreeMap<Option<WriteId>, Zone>,
        read: Read,
        returned: Moment,
    ) -> Result<(), String> {
        let initial = Zone { first_return: 0, last_call: 0, version: None };
        let mut zone = initial;
        let mut version = read.version;
        if let Some(id) = read.saw {
            let write = self.writes.get(id).filter(|it| it.key == read.key && it.called < returned);
            match write.ok_or(format!("{read:?} saw a value that nobody had written"))? {
                Write { outcome: Outcome::NothingHappened, .. } => {
                    return Err(format!(
                        "write {id} took effect, though its client was told that nothing happened"
                    ));
                }
                // It has survived a recovery.
                Write { outcome: Outcome::Applied { epoch, .. }, .. } if *epoch != read.epoch => {
                    version = None;
                }
                Write { called, .. } => {
                    zone = Zone { first_return: Moment::MAX, last_call: *called, ..initial }
                }
            }
        }
        let zone = zones.entry(read.saw).or_insert(zone);
        zone.first_return = zone.first_return.min(returned);
        zone.last_call = zone.last_call.max(read.called);
        if let Some((one, other)) = zone.version.zip(version).filter(|(one, other)| one != other) {
            return Err(format!(
                "write {:?} took effect twice, at versions {one} and {other}",
                read.saw
            ));
        }
        zone.version = zone.version.or(version);
        Ok(())
    }

    fn check_watch(&self, Watched { epoch, from, events }: &Watched) -> Result<(), String> {
        let (mut next, mut seen) = (*from, BTreeSet::new());
        for (version, id) in events {
            if *version < next || id.is_some_and(|id| !seen.insert(id)) {
                return Err(format!(
                    "saw write {id:?} at version {version} twice, or out of order"
                ));
            }
            let outcome = id.map(|id| self.writes.get(id).map(|write| write.outcome));
            match outcome.unwrap_or(Some(Outcome::Unknown)) {
                Some(Outcome::Unknown) => {}
                Some(Outcome::Applied { version: told, .. }) if told == *version => {}
                told => {
                    return Err(format!(
                        "saw write {id:?} at version {version}, whose client was told {told:?}"
                    ));
                }
            }
            next = version + 1;
        }
        let is_missed = |(_, of, version): &(_, Epoch, u64)| {
            of == epoch
                && (*from..next).contains(version)
                && events.iter().all(|it| it.0 != *version)
        };
        match self.applied().find(is_missed) {
            Some((id, _, version)) => Err(format!("missed write {id} at version {version}")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: Epoch = Epoch(1);

    fn write(history: &mut History, expects: Option<WriteId>, version: u64) -> WriteId {
        let id = history.begin_write(0, expects);
        let returned = history.moment();
        history.end_write(id, Outcome::Applied { epoch: EPOCH, version, returned });
        id
    }

    fn read(history: &mut History, saw: Option<WriteId>, version: Option<u64>) {
        let called = history.moment();
        history.read(Read { key: 0, called, epoch: EPOCH, saw, version });
    }

    /// The verdict on two acknowledged writes, at versions 5 and 6, and whatever follows them.
    fn verdict(then: impl FnOnce(&mut History)) -> String {
        let mut history = History::default();
        write(&mut history, None, 5);
        write(&mut history, Some(0), 6);
        then(&mut history);
        history.check().err().unwrap_or_default()
    }

    #[test]
    fn a_write_with_an_unknown_outcome_may_take_effect_late_but_only_once() {
        let late = |history: &mut History| {
            let unknown = history.begin_write(0, None);
            read(history, Some(1), Some(6));
            read(history, Some(unknown), Some(7));
        };
        assert_eq!(verdict(late), "");
        let twice = verdict(|history| {
            late(history);
            read(history, Some(2), Some(8));
        });
        assert!(twice.contains("twice"), "{twice}");
    }

    #[test]
    fn stale_reads_lost_writes_and_falling_versions_have_no_order() {
        assert!(verdict(|history| read(history, Some(0), None)).contains("no order"));
        assert!(verdict(|history| read(history, None, None)).contains("no order"));
        assert!(verdict(|history| _ = write(history, None, 4)).contains("no order"));
        assert!(verdict(|history| _ = write(history, Some(0), 7)).contains("two conditional"));
    }

    #[test]
    fn a_refused_write_is_never_seen() {
        let seen = verdict(|history| {
            let refused = history.begin_write(0, None);
            history.end_write(refused, Outcome::NothingHappened);
            read(history, Some(refused), None);
        });
        assert!(seen.contains("nothing happened"), "{seen}");
    }

    #[test]
    fn a_watch_sees_each_write_once() {
        let watch = |events: &[(u64, Option<WriteId>)]| {
            verdict(|it| {
                it.watches.push(Watched { epoch: EPOCH, from: 1, events: events.to_vec() });
            })
        };
        assert_eq!(watch(&[(5, Some(0)), (6, Some(1))]), "");
        assert!(watch(&[(6, Some(1))]).contains("missed write 0"));
        assert!(watch(&[(5, Some(0)), (5, Some(0))]).contains("twice"));
        assert!(watch(&[(5, Some(1))]).contains("was told"));
    }
}
