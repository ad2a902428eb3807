//! Finds what a type has lost of the bytes that it decoded.
//!
//! The [census](super::census) shows where the decoded value differs. A name that is gone there may
//! have an alias, or be converted or skipped. serde does not tell, so the bytes are decoded again
//! with that part spoiled: the result changes only if the type reads it.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::census::{Census, Id, Place, ROOT, Tally};
use super::item::NO_NAME;
use super::written::Walk;
use super::{Document, Rules, kept};
use crate::service::fingerprint::{self, Fingerprint};

/// How a decoded value differs from what was written.
#[derive(Default)]
pub struct Findings {
    /// An unknown field, if there is one, or else any other structure that is lost.
    pub loss: Option<Loss>,
    /// The places whose scalars read back differently.
    pub changed: BTreeSet<String>,
    /// The places whose data a bare entry of `RETIRED_FIELDS` has discarded.
    pub retired: BTreeSet<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Loss {
    pub kind: Lost,
    name: String,
    pub place: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lost {
    Field,
    Variant,
    /// A map or a text takes a name for data.
    Name,
    Elements,
}

/// What the census shows.
#[derive(Default)]
struct Differences {
    lost: Vec<(Lost, Id)>,
    changed: Vec<Id>,
    /// The names that the reader may have ignored.
    doubtful: Vec<Id>,
}

pub fn find<T: Serialize + DeserializeOwned>(
    document: &mut Document<'_>,
    decoded: &T,
    fingerprint: Fingerprint,
    rules: Rules<'_>,
) -> Result<Findings, String> {
    let mut census = kept::count(decoded)?;
    let retired = Walk::new(document, &mut census, rules).run()?.retired;
    let mut differences = Differences::default();
    differences.compare(&census, ROOT, Some(ROOT));
    let Differences { mut lost, changed, doubtful } = differences;
    // In a full census, one unknown field makes thousands of places doubtful.
    if !doubtful.is_empty() && (lost.is_empty() || !census.is_full) {
        let mut walk = Walk::new(document, &mut census, rules);
        walk.samples.extend(doubtful.into_iter().map(|id| (id, Default::default())));
        let samples = walk.run()?.samples;
        let mut trials = Trials { document, fingerprint, left: TRIALS };
        for (id, samples) in samples {
            let is_variant = census.places[id].is_variant;
            for name in samples.names {
                let is_read = match is_variant {
                    true => trials.matters::<T>(name, NO_NAME)?,
                    false => trials.matters::<T>(name.end..name.end, WRAPPER)?,
                };
                if !is_read {
                    lost.push((if is_variant { Lost::Variant } else { Lost::Field }, id));
                    break;
                }
            }
            // All names inside an unknown field are ignored too.
            if lost.last() == Some(&(Lost::Field, id)) {
                break;
            }
        }
    }
    let describe = |id| census.describe(rules.root, id);
    let loss = lost.into_iter().min().map(|(kind, id)| Loss {
        kind,
        name: census.places[id].name.to_string(),
        place: describe(id),
    });
    Ok(Findings { loss, changed: changed.into_iter().map(describe).collect(), retired })
}

impl Differences {
    /// Compares what was written at one place with what was kept at another, if anything.
    fn compare(&mut self, census: &Census, id: Id, counterpart: Option<Id>) {
        let (place, other) = (&census.places[id], counterpart.map(|id| &census.places[id]));
        if let Some(other) = other {
            self.compare_values(census, id, &other.kept);
        }
        if let Some(parts) = place.parts {
            self.compare(census, parts, other.and_then(|it| it.parts));
        }
        for (name, &child) in place.fields.iter().chain(&place.variants) {
            let Place { written, is_variant, parent, .. } = census.places[child];
            let same =
                other.and_then(|it| if is_variant { &it.variants } else { &it.fields }.get(name));
            let kept = same.map_or(Tally::default(), |it| census.places[*it].kept);
            if written.count == 0 || parent != id {
                continue;
            }
            if written.count > kept.count {
                self.doubtful.push(child);
            }
            let has_more_data = other.is_some_and(|other| match is_variant {
                true => other.kept.texts > place.written.texts,
                false => other.kept.entries > place.written.entries,
            });
            if written.noted > kept.count && has_more_data {
                self.lost.push((Lost::Name, child));
            }
            match other {
                _ if is_variant => {}
                Some(other) if kept.count == 0 => self.follow_rename(census, child, other),
                _ => self.compare(census, child, same.copied()),
            }
        }
    }

    fn compare_values(&mut self, census: &Census, id: Id, kept: &Tally) {
        let written = &census.places[id].written;
        let is_shorter = written.elements > kept.elements;
        let differs = !written.has_scalars_of(kept);
        if is_shorter && (kept.collections > 0 || census.is_full) {
            self.lost.push((Lost::Elements, id));
        } else if differs && written.count == kept.count && (written.scalars > 0 || is_shorter) {
            // Otherwise skipped or added fields explain the difference.
            let is_whole = written.scalars + written.variants >= kept.scalars + kept.variants;
            self.changed.extend((is_whole || is_shorter).then_some(id));
        }
        if is_shorter || differs {
            self.doubtful.extend(census.field_of(id));
        }
    }

    /// Compares a field that is gone with the new field that has taken its place.
    fn follow_rename(&mut self, census: &Census, id: Id, record: &Place) {
        let place = &census.places[id];
        let is_new = |new: &&Id| {
            let Place { kept, written, .. } = census.places[**new];
            let fits = |it: &Place| it.written.scalars > 0 && it.written.sum == kept.sum;
            let mut siblings =
                census.places[place.parent].fields.values().map(|it| &census.places[*it]);
            let is_taken = !fits(place) && siblings.any(|it| it.kept.count == 0 && fits(it));
            kept.count > written.count && !is_taken
        };
        let attempt = |new: &Id| {
            let mut found = Self::default();
            found.compare(census, id, Some(*new));
            // The pairing is a guess, so only a collection that is partly there has lost anything.
            found.lost.retain(|(kind, _)| *kind == Lost::Elements && has_data(census, *new));
            found
        };
        let attempts = record.fields.values().take(RENAMES).filter(is_new).map(attempt);
        match attempts.min_by_key(|it| (it.lost.len(), it.changed.len(), it.doubtful.len())) {
            Some(found) => {
                self.lost.extend(found.lost);
                self.changed.extend(found.changed);
                self.doubtful.extend(found.doubtful);
            }
            None => self.compare(census, id, None),
        }
    }
}

/// Whether the reader has anything but empty collections at a place.
fn has_data(census: &Census, id: Id) -> bool {
    let place = &census.places[id];
    let mut fields = place.fields.values().filter(|it| census.places[**it].parent == id);
    place.kept.elements > 0 || fields.any(|it| has_data(census, *it))
}

struct Trials<'a, 'b> {
    document: &'a mut Document<'b>,
    fingerprint: Fingerprint,
    left: usize,
}

impl Trials<'_, '_> {
    /// Whether replacing these bytes changes what the document decodes to.
    fn matters<T: Serialize + DeserializeOwned>(
        &mut self,
        range: std::ops::Range<usize>,
        by: &[u8],
    ) -> Result<bool, String> {
        let too_many = || format!("it differs in more than {TRIALS} ways, too many to compare");
        self.left = self.left.checked_sub(1).ok_or_else(too_many)?;
        let read = |bytes: &[u8]| fingerprint::unordered(&super::decode::<T>(bytes)?);
        // In place, since a state may be large.
        let bytes = self.document.bytes.to_mut();
        bytes.reserve_exact(by.len());
        let original: Vec<_> = bytes.splice(range.clone(), by.iter().copied()).collect();
        let spoiled = read(bytes);
        bytes.splice(range.start..range.start + by.len(), original);
        // A default that is random, or the time, changes the result by itself.
        Ok(spoiled.map_or(true, |it| it != self.fingerprint && read(bytes) == Ok(self.fingerprint)))
    }
}

impl Loss {
    /// Describes it with the place that `RETIRED_FIELDS` would need.
    pub fn with_place(&self) -> String {
        match self.kind {
            Lost::Field | Lost::Variant | Lost::Name => format!("{self}, at `{}`", self.place),
            Lost::Elements => self.to_string(),
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, name, place } = self;
        match kind {
            Lost::Field => write!(f, "unknown field `{name}`"),
            Lost::Variant => {
                write!(f, "unknown variant `{name}`, which `#[serde(other)]` would hide")
            }
            Lost::Name => write!(
                f,
                "unknown name `{name}`, which `flatten` or `untagged` would take for data"
            ),
            Lost::Elements => write!(f, "`{place}` would lose elements"),
        }
    }
}

/// Turns the value after it into `{[nil, true]: value}`, which hardly any type accepts.
const WRAPPER: &[u8] = b"\x81\x92\xc0\xc3";
/// Each trial decodes the value up to the spoiled part.
const TRIALS: usize = 4096;
/// The fields that are considered for one that is gone.
const RENAMES: usize = 128;
