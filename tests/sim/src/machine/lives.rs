//! Values that expire after a fixed time, or when their client stops renewing them.

use std::cell::RefCell;
use std::rc::Rc;

use coracle::{BadSnapshot, Era, Full, Index, Moment, Sink, Source, Time};

use super::KEYS;

/// The size of the expiry state in a snapshot.
pub const ENDS_BYTES: u64 = 3 * 8 * KEYS as u64;

/// A machine event other than applying a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    /// Cluster time advanced to this moment.
    Time(Moment),
    /// The value that entry `written` set has expired.
    Ended {
        /// Its key.
        key: u8,
        /// The entry.
        written: Index,
    },
    /// The leader's machine requested an entry.
    Errand,
}

/// A machine's record of such events, which the simulator reads.
pub type Diary = Rc<RefCell<Vec<Note>>>;

/// When a value expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum End {
    #[default]
    Never,
    At(Time),
    /// After this long without a renewal.
    AfterSilence(u64),
}

/// The entry that set a value, and when the value expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Life {
    written: Index,
    end: End,
}

/// The expiry of every value, and the leader's renewal state.
#[derive(Clone, Debug)]
pub(super) struct Lives {
    pub(super) era: Era,
    lives: [Life; KEYS],
    /// When each value was last renewed while this node led.
    heard: [Time; KEYS],
    /// The entry whose expiry has been proposed.
    ending: Option<Index>,
    diary: Diary,
}

impl Lives {
    pub(super) fn new(era: Era, diary: &Diary) -> Self {
        Self {
            era,
            lives: [Life::default(); KEYS],
            heard: [Time(0); KEYS],
            ending: None,
            diary: Rc::clone(diary),
        }
    }

    /// Returns a copy without any values.
    pub(super) fn emptied(&self) -> Self {
        Self::new(self.era.clone(), &self.diary)
    }

    /// Records a value that never expires.
    pub(super) fn last_for_ever(&mut self, key: usize) {
        self.lives[key] = Life::default();
    }

    /// Records a value that expires after `span`, plus one because the clock counts whole units.
    pub(super) fn last_for(&mut self, key: usize, span: u64) {
        let Moment { index, time, .. } = self.era.moment();
        self.lives[key] = Life { written: index, end: End::At(time.plus(span + 1)) };
    }

    /// Records a value that expires after `span` without a renewal.
    pub(super) fn last_while_kept(&mut self, key: usize, span: u64) {
        let Moment { index, time, .. } = self.era.moment();
        self.lives[key] = Life { written: index, end: End::AfterSilence(span + 1) };
        // It may have been renewed while its entry was being replicated.
        self.heard[key] = self.heard[key].max(time);
    }

    /// Advances time and returns the keys that expired.
    pub(super) fn advance(&mut self, moment: Moment) -> Vec<usize> {
        self.diary.borrow_mut().push(Note::Time(moment));
        let is_over =
            |key: &usize| matches!(self.lives[*key].end, End::At(at) if at <= moment.time);
        let over: Vec<usize> = (0..KEYS).filter(is_over).collect();
        over.iter().for_each(|key| self.end(*key));
        over
    }

    /// Expires the value that a leader proposed to expire, if it still exists.
    pub(super) fn end_silent(&mut self, written: Index) -> Option<usize> {
        self.ending = None;
        let is_it = |key: &usize| {
            let life = self.lives[*key];
            life.written == written && matches!(life.end, End::AfterSilence(_))
        };
        let key = (0..KEYS).find(is_it)?;
        self.end(key);
        Some(key)
    }

    fn end(&mut self, key: usize) {
        let written = std::mem::take(&mut self.lives[key]).written;
        self.diary.borrow_mut().push(Note::Ended { key: key as u8, written });
    }

    /// Treats every value as just renewed, because this node became leader.
    pub(super) fn lead(&mut self, now: Time) {
        self.heard = [now; KEYS];
        self.ending = None;
    }

    /// Renews a value, if there is one. Returns false if its expiry has already been proposed.
    pub(super) fn renew(&mut self, key: usize, now: Time) -> bool {
        if self.ending.is_some_and(|ending| ending == self.lives[key].written) {
            return false;
        }
        self.heard[key] = now;
        true
    }

    /// The entry that wrote the key's renewable value, or zero if there is none.
    pub(super) fn kept(&self, key: usize) -> Index {
        let Life { written, end } = self.lives[key];
        let is_kept = matches!(end, End::AfterSilence(_)) && self.ending != Some(written);
        if is_kept { written } else { Index::ZERO }
    }

    /// The entries that wrote values which will expire.
    pub(super) fn finite(&self) -> impl Iterator<Item = Index> {
        let finite = self.lives.iter().filter(|life| life.end != End::Never);
        finite.map(|life| life.written)
    }

    /// The next expiry and, if it needs an explicit `End`, the entry that wrote the value. An
    /// expiry that was already proposed is due again, since the log may have been full.
    pub(super) fn next_end(&self) -> Option<(Time, Index)> {
        if let Some(written) = self.ending {
            return Some((Time(0), written));
        }
        let ends = self.lives.iter().zip(self.heard).filter_map(|(life, heard)| match life.end {
            End::AfterSilence(span) => Some((heard.plus(span), life.written)),
            End::At(at) => Some((at, Index::ZERO)),
            End::Never => None,
        });
        ends.min()
    }

    /// Returns the entry whose expiry must be proposed now, or zero.
    pub(super) fn errand(&mut self, now: Time) -> Index {
        self.diary.borrow_mut().push(Note::Errand);
        let silent = self.next_end().filter(|(at, written)| *at <= now && *written > Index::ZERO);
        self.ending = silent.map(|(_, written)| written);
        self.ending.unwrap_or_default()
    }

    pub(super) fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        for life in &self.lives {
            let (kind, number) = match life.end {
                End::Never => (0, 0),
                End::At(at) => (1, at.0),
                End::AfterSilence(span) => (2, span),
            };
            for word in [life.written.0, kind, number] {
                sink.write(&word.to_le_bytes())?;
            }
        }
        Ok(())
    }

    pub(super) fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        for life in &mut self.lives {
            let mut words = [0; 3];
            for word in &mut words {
                let mut bytes = [0; 8];
                source.read(&mut bytes)?;
                *word = u64::from_le_bytes(bytes);
            }
            let [written, kind, number] = words;
            let end = match kind {
                0 => End::Never,
                1 => End::At(Time(number)),
                2 => End::AfterSilence(number),
                _ => return Err(BadSnapshot),
            };
            *life = Life { written: Index(written), end };
        }
        Ok(())
    }
}
