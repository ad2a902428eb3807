//! Finds what a type has lost of the bytes that it decoded.
//!
//! The [census](super::census) shows where the decoded value differs. A name that is gone there may
//! have an alias, or be converted or skipped. [Trials](super::trials) tell these from a loss.
//!
//! | at a place | result |
//! |---|---|
//! | a field is new, has its default, or is in `RETIRED_FIELDS` | accepted |
//! | a name is gone, but the reader's type reads it: an alias, a conversion or `skip_serializing_if` | accepted |
//! | a field is read, but its value has no effect, or it is missing more often than it has its default | lost; at most a warning if its record has a new field that may have taken it |
//! | a name is gone and is ignored, or falls to `#[serde(other)]` | lost |
//! | a name has become data, as in a flattened map | lost |
//! | a collection has fewer elements | lost; a warning if it has become a scalar, or a list and a map were regrouped and the count is found further inside |
//! | the scalars differ; numbers are compared by value | a warning |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::census::{Census, Id, Place, ROOT, Tally};
use super::trials::Trials;
use super::written::{Sample, Samples, Walk};
use super::{Document, Rules, kept};
use crate::service::fingerprint::Fingerprint;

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
    /// The type knows a field, but drops some of its values.
    Values,
}

/// What the census shows.
#[derive(Default)]
struct Differences {
    lost: Vec<(Lost, Id)>,
    changed: Vec<Id>,
    /// The names that the reader may have ignored.
    doubtful: Vec<Id>,
    /// Those of them that no other place of their record has replaced.
    gaps: BTreeMap<Id, Gap>,
}

#[derive(Clone, Copy)]
enum Gap {
    Always,
    /// The reader lacks the field this often, and has it elsewhere.
    Times(u64),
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
    differences.compare(&census, ROOT, Some(ROOT), true);
    let Differences { lost, changed, doubtful, gaps } = differences;
    let describe = |census: &Census, id| census.describe(rules.root, id);
    let mut changed: BTreeSet<_> = changed.into_iter().map(|id| describe(&census, id)).collect();
    let mut lost =
        Vec::from_iter(lost.into_iter().map(|(kind, id)| (kind, id, describe(&census, id))));
    // In a full census, one unknown field makes thousands of places doubtful.
    if !doubtful.is_empty() && (lost.is_empty() || !census.is_full) {
        let wanted = doubtful.into_iter().map(|id| (id, Samples::of(&census.places[id]))).collect();
        let mut walk = Walk::new(document, &mut census, rules);
        walk.samples = wanted;
        let samples = walk.run()?.samples;
        let mut trials = Trials::new::<T>(document, fingerprint);
        for (id, samples) in samples {
            let (place, gap) = (&census.places[id], gaps.get(&id).copied());
            let Some((kind, place)) = examine(&mut trials, place, &samples, gap, &mut changed)?
            else {
                continue;
            };
            lost.push((kind, id, place.to_owned()));
            // All names inside an unknown field are ignored too.
            if kind == Lost::Field {
                break;
            }
        }
    }
    let loss = lost.into_iter().min().map(|(kind, id, place)| Loss {
        kind,
        name: census.places[id].name.to_string(),
        place,
    });
    Ok(Findings { loss, changed, retired })
}

/// Tries the samples of a doubtful name, and returns what is lost where.
fn examine<'s>(
    trials: &mut Trials<'_, '_>,
    place: &Place,
    samples: &'s Samples,
    gap: Option<Gap>,
    changed: &mut BTreeSet<String>,
) -> Result<Option<(Lost, &'s str)>, String> {
    let is_untried = |longest: &&Sample| samples.names.iter().all(|it| it.name != longest.name);
    for sample in samples.names.iter().chain(samples.longest.as_ref().filter(is_untried)) {
        let (kind, is_read) = match place.is_variant {
            true => (Lost::Variant, trials.reads_variant(sample)?),
            false => (Lost::Field, trials.reads_field(sample)?),
        };
        if !is_read {
            return Ok(Some((kind, &sample.place)));
        }
    }
    let Some((gap, longest)) = gap.zip(samples.longest.as_ref()) else { return Ok(None) };
    let is_kept = match gap {
        Gap::Times(times) => trials.has_defaults(samples, times)?,
        Gap::Always => trials.keeps_value(longest)?.unwrap_or_else(|| {
            changed.insert(longest.place.clone());
            true
        }),
    };
    Ok((!is_kept).then_some((Lost::Values, &longest.place)))
}

impl Differences {
    /// Compares what was written at one place with what was kept at another, if anything.
    /// `is_whole` says whether all values around it were kept.
    fn compare(&mut self, census: &Census, id: Id, counterpart: Option<Id>, is_whole: bool) {
        let place = &census.places[id];
        let is_regrouped = counterpart.is_some_and(|other| is_regrouped(census, id, other));
        self.changed.extend(is_regrouped.then_some(id));
        let other = counterpart.filter(|_| !is_regrouped).map(|id| &census.places[id]);
        if let Some(other) = other {
            self.compare_values(census, id, &other.kept);
        }
        let is_whole = is_whole && other.is_some_and(|it| is_alike(&place.written, &it.kept));
        if let Some(parts) = place.parts {
            self.compare(census, parts, other.and_then(|it| it.parts), is_whole);
        }
        for (name, &child) in place.fields.iter().chain(&place.variants) {
            let Place { written, is_variant, is_retired, parent, .. } = census.places[child];
            let same =
                other.and_then(|it| if is_variant { &it.variants } else { &it.fields }.get(name));
            let kept = same.map_or(Tally::default(), |it| census.places[*it].kept);
            if written.count == 0 || parent != id {
                continue;
            }
            if written.count > kept.count && is_retired {
                // Some variants have dropped it, and the counts cannot tell their values apart.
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
                Some(other) if kept.count == 0 => {
                    if !self.follow_rename(census, child, other) {
                        self.gaps.extend(is_whole.then_some((child, Gap::Always)));
                        self.compare(census, child, None, false);
                    }
                }
                Some(other) if is_whole && written.count > kept.count => {
                    let times = written.count - kept.count;
                    let siblings = other.fields.values().map(|it| &census.places[*it]);
                    let gains = siblings.map(|it| it.kept.count.saturating_sub(it.written.count));
                    if gains.clone().sum::<u64>() != times && !gains.clone().any(|it| it == times) {
                        self.gaps.insert(child, Gap::Times(times));
                    }
                    self.compare(census, child, same.copied(), false);
                }
                _ => self.compare(census, child, same.copied(), is_whole),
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

    /// Compares a field that is gone with the new field that has taken its place, if there is one.
    fn follow_rename(&mut self, census: &Census, id: Id, record: &Place) -> bool {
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
            found.compare(census, id, Some(*new), false);
            // The pairing is a guess, so only a collection that is partly there has lost anything.
            found.lost.retain(|(kind, _)| *kind == Lost::Elements);
            if !has_data(census, *new) {
                found.changed.extend(found.lost.drain(..).map(|(_, id)| id));
            }
            found
        };
        let attempts = record.fields.values().take(RENAMES).filter(is_new).map(attempt);
        let best = attempts.min_by_key(|it| (it.lost.len(), it.changed.len(), it.doubtful.len()));
        let Some(found) = best else { return false };
        self.lost.extend(found.lost);
        self.changed.extend(found.changed);
        self.doubtful.extend(found.doubtful);
        true
    }
}

/// Whether no record at a place has gone, or become another kind of value.
const fn is_alike(written: &Tally, kept: &Tally) -> bool {
    written.elements == kept.elements
        && written.scalars + written.variants >= kept.scalars + kept.variants
}

/// Whether a list has become a shorter map or the reverse, with all its elements further inside.
fn is_regrouped(census: &Census, id: Id, counterpart: Id) -> bool {
    fn holds(census: &Census, id: Id, elements: u64, names: &[&str]) -> bool {
        let place = &census.places[id];
        let kept = names_of_parts(census, id, |it| it.kept.count);
        let are_alike =
            kept.iter().any(|it| names.contains(it)) || kept.is_empty() && names.is_empty();
        place.kept.elements == elements && !place.is_tuple && are_alike
            || census.children(id).any(|it| holds(census, it, elements, names))
    }
    let (written, kept) = (census.places[id].written, census.places[counterpart].kept);
    written.elements > kept.elements
        && (written.entries > 0) != (kept.entries > 0)
        && holds(
            census,
            counterpart,
            written.elements,
            &names_of_parts(census, id, |it| it.written.count),
        )
}

/// The fields that occur in the parts of a collection, by this count.
fn names_of_parts(census: &Census, id: Id, count: fn(&Place) -> u64) -> Vec<&str> {
    let fields = census.places[id].parts.iter().flat_map(|parts| &census.places[*parts].fields);
    fields.filter(|(_, it)| count(&census.places[**it]) > 0).map(|(name, _)| &**name).collect()
}

/// Whether the reader has anything but empty collections at a place.
fn has_data(census: &Census, id: Id) -> bool {
    let place = &census.places[id];
    let mut fields = place.fields.values().filter(|it| census.places[**it].parent == id);
    place.kept.elements > 0 || fields.any(|it| has_data(census, *it))
}

impl Loss {
    /// Describes it with the place that `RETIRED_FIELDS` would need.
    pub fn with_place(&self) -> String {
        match self.kind {
            Lost::Field | Lost::Variant | Lost::Name => format!("{self}, at `{}`", self.place),
            Lost::Elements | Lost::Values => self.to_string(),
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
            Lost::Values => write!(f, "`{place}` would lose values, which its type does not keep"),
        }
    }
}

/// The fields that are considered for one that is gone.
const RENAMES: usize = 128;
