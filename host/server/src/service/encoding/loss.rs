//! Finds what a type has lost of the bytes that it decoded.
//!
//! The [census](super::census) shows where the decoded value differs. A name that is gone there may
//! have an alias, or be converted or skipped. [Trials](super::trials) tell these from a loss, and
//! the [trace](super::trace) does the same for scalars.
//!
//! | at a place | result |
//! |---|---|
//! | a field is new, has its default, or is in `RETIRED_FIELDS` | accepted |
//! | a name is gone, but the reader's type reads it: an alias, a conversion or `skip_serializing_if` | accepted |
//! | a name is gone and is ignored, or falls to `#[serde(other)]` | lost |
//! | a name has become data, as in a flattened map | lost, unless the place is in `CONVERTED_FIELDS` |
//! | a collection has fewer elements | lost, unless it is converted, or regrouped with its count further inside |
//! | an element or a record reappears nowhere, and has no effect | lost |
//! | an element is filtered out by its value, or another one overwrites it | lost |
//! | a field is read, but its value has no effect | lost, unless its record has changed in other ways too |
//! | the scalars differ; numbers are compared by value | a warning, unless the place is converted |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::census::{Census, Id, MAX_EXAMINED, Place, ROOT, Tally, too_many_differences};
use super::regrouped::is_regrouped;
use super::trace::{self, Ignored};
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
    /// What would accept it, if the trace has found it.
    waiver: Option<Waiver>,
}

/// The lists in which a place allows a conversion to discard its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Waiver {
    Retired,
    RetiredAndConverted,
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
    gaps: BTreeSet<Id>,
    /// How often the reader lacks the field that is being compared.
    skipped: Option<u64>,
}

pub fn find<T: Serialize + DeserializeOwned>(
    document: &mut Document<'_>,
    decoded: &T,
    fingerprint: Fingerprint,
    rules: Rules<'_>,
) -> Result<Findings, String> {
    if [rules.retired, rules.converted].iter().all(|list| list.contains(&rules.root)) {
        return Ok(Findings::default());
    }
    let mut census = kept::count(decoded)?;
    let Walk { retired, first_keys, .. } = Walk::new(document, &mut census, rules).run()?;
    let mut differences = Differences::default();
    differences.compare(&census, ROOT, Some(ROOT), true);
    let Differences { lost, mut changed, doubtful, gaps, .. } = differences;
    let mut lost =
        Vec::from_iter(lost.into_iter().map(|(kind, id)| Loss::at(&census, rules.root, kind, id)));
    // In a full census, one unknown field makes thousands of places doubtful.
    if !doubtful.is_empty() && (lost.is_empty() || !census.is_full) {
        let mut walk = Walk::new(document, &mut census, rules);
        walk.samples = doubtful.into_iter().map(|id| (id, Samples::default())).collect();
        let samples = walk.run()?.samples;
        lost.extend(unknown_name(&mut Trials::new::<T>(document, fingerprint), &census, samples)?);
    }
    let mut loss = lost.into_iter().min_by_key(|loss| loss.kind);
    if loss.is_none() {
        let trace = trace::run(document, &mut census, decoded, &gaps, first_keys, rules)?;
        let is_gone = |id: &Id| gaps.contains(id) && census.places[*id].kept.count == 0;
        changed.extend(trace.strict.into_iter().filter_map(|id| census.path(id).find(is_gone)));
        let lacks_names = !document.has_notes();
        loss = trace.ignored.map(|ignored| Loss::of(ignored, &census, rules.root, lacks_names));
    }
    let changed = changed.into_iter().map(|id| census.describe(rules.root, id)).collect();
    Ok(Findings { loss, changed, retired })
}

/// Finds a field that the reader ignores, or else such a variant.
fn unknown_name(
    trials: &mut Trials<'_, '_>,
    census: &Census,
    samples: BTreeMap<Id, Samples>,
) -> Result<Option<Loss>, String> {
    let mut variant = None;
    for (examined, (id, samples)) in samples.into_iter().enumerate() {
        if examined == MAX_EXAMINED {
            return Err(too_many_differences());
        }
        let Place { name, is_variant, .. } = &census.places[id];
        let loss =
            |kind, Sample { place, .. }| Loss { kind, name: name.to_string(), place, waiver: None };
        let mut names = samples.names.into_iter();
        if *is_variant {
            let unknown = names.find(|sample| !trials.reads_variant(sample));
            variant = variant.or(unknown.map(|sample| loss(Lost::Variant, sample)));
        } else if let Some(sample) = names.find(|sample| !trials.reads_field(sample)) {
            return Ok(Some(loss(Lost::Field, sample)));
        }
    }
    Ok(variant)
}

impl Differences {
    /// Compares what was written at one place with what was kept at another, if anything.
    /// `is_whole` says whether all values around it were kept.
    fn compare(&mut self, census: &Census, id: Id, counterpart: Option<Id>, is_whole: bool) {
        let counterpart = counterpart.filter(|_| !census.places[id].is_converted);
        let Some(other) = counterpart.filter(|other| is_regrouped(census, id, *other)) else {
            return self.compare_place(census, id, counterpart, is_whole);
        };
        // Counts fit by chance if each group has one element, and a map of records may still be
        // flat.
        let mut flat = Self::default();
        flat.compare_place(census, id, Some(other), false);
        if flat.lost.is_empty() {
            return self.merge(flat);
        }
        self.changed.push(id);
        self.compare_place(census, id, None, false);
    }

    fn compare_place(&mut self, census: &Census, id: Id, counterpart: Option<Id>, is_whole: bool) {
        let place = &census.places[id];
        if let Some(other) = counterpart {
            self.compare_values(census, id, other);
        }
        let other = counterpart.map(|id| &census.places[id]);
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
                        self.gaps.extend(is_whole.then_some(child));
                        self.compare(census, child, None, false);
                    }
                }
                Some(other) if written.count > kept.count => {
                    let times = written.count - kept.count;
                    let siblings = other.fields.values().map(|it| &census.places[*it]);
                    let gains = siblings.map(|it| it.kept.count.saturating_sub(it.written.count));
                    let is_replaced = gains.clone().sum::<u64>() == times
                        || gains.clone().any(|gain| gain == times);
                    self.gaps.extend((is_whole && !is_replaced).then_some(child));
                    let outer = self.skipped.replace(times);
                    self.compare(census, child, same.copied(), false);
                    self.skipped = outer;
                }
                _ => self.compare(census, child, same.copied(), is_whole),
            }
        }
    }

    fn compare_values(&mut self, census: &Census, id: Id, counterpart: Id) {
        let (written, kept) = (&census.places[id].written, &census.places[counterpart].kept);
        let is_shorter = written.elements > kept.elements;
        let differs = !written.has_scalars_of(kept);
        let is_collection = kept.collections > 0 && !census.is_record(counterpart);
        // Each default that is skipped takes the same number of elements with it.
        let missing = written.elements.saturating_sub(kept.elements);
        let may_be_skipped = self.skipped.is_some_and(|times| missing.is_multiple_of(times));
        if is_shorter && (is_collection && !may_be_skipped || census.is_full) {
            self.lost.push((Lost::Elements, id));
        } else if differs && written.count == kept.count && (written.scalars > 0 || is_shorter) {
            // Otherwise skipped or added fields explain the difference.
            let is_whole = written.leaves() >= kept.leaves();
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
            let times = place.written.count.saturating_sub(census.places[*new].kept.count);
            let mut found = Self { skipped: (times > 0).then_some(times), ..Self::default() };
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
        self.merge(found);
        true
    }

    /// Adds what a comparison of places that are not whole has found. It has no gaps.
    fn merge(&mut self, found: Self) {
        self.lost.extend(found.lost);
        self.changed.extend(found.changed);
        self.doubtful.extend(found.doubtful);
    }
}

/// Whether no record at a place has gone, or become another kind of value.
const fn is_alike(written: &Tally, kept: &Tally) -> bool {
    written.elements == kept.elements && written.leaves() >= kept.leaves()
}

/// Whether the reader has anything but empty collections at a place.
fn has_data(census: &Census, id: Id) -> bool {
    let place = &census.places[id];
    let mut fields = place.fields.values().filter(|it| census.places[**it].parent == id);
    place.kept.elements > 0 || fields.any(|it| has_data(census, *it))
}

impl Loss {
    fn at(census: &Census, root: &str, kind: Lost, id: Id) -> Self {
        let (name, place) = (census.places[id].name.to_string(), census.describe(root, id));
        Self { kind, name, place, waiver: None }
    }

    /// Like [`at`](Self::at), for data that the reader ignores.
    fn ignored_at(census: &Census, root: &str, kind: Lost, id: Id) -> Self {
        let is_gone = census.field_of(id).is_some_and(|field| census.places[field].kept.count == 0);
        let waiver = Some(if is_gone { Waiver::Retired } else { Waiver::RetiredAndConverted });
        Self { waiver, ..Self::at(census, root, kind, id) }
    }

    /// Names the outermost place that has shrunk. `lacks_names` says that no names were noted.
    fn of(ignored: Ignored, census: &Census, root: &str, lacks_names: bool) -> Self {
        let (id, is_container) = match ignored {
            Ignored::Container(id) => (id, true),
            Ignored::Scalar(id) => (id, false),
            Ignored::Entry(id, key) => {
                let is_written = |field: &Id| census.places[*field].written.count > 0;
                let is_record = lacks_names || census.places[id].fields.values().any(is_written);
                let Some(name) = key.filter(|_| is_record) else {
                    return Self::ignored_at(census, root, Lost::Elements, id);
                };
                let place = format!("{}.{name}", census.describe(root, id));
                return Self { kind: Lost::Field, name, place, waiver: None };
            }
        };
        match census.path(id).filter(|id| census.is_short(*id)).last() {
            Some(short) if census.is_parts(short) => {
                Self::ignored_at(census, root, Lost::Elements, short)
            }
            Some(short) if short != id || !is_container => {
                Self::ignored_at(census, root, Lost::Values, short)
            }
            _ => Self::ignored_at(census, root, Lost::Values, census.places[id].parent),
        }
    }

    /// Describes it with the place that `RETIRED_FIELDS` would need.
    pub fn with_place(&self) -> String {
        match self.kind {
            Lost::Field | Lost::Variant | Lost::Name => format!("{self}, at `{}`", self.place),
            Lost::Elements | Lost::Values => self.to_string(),
        }
    }

    /// The entry of `CONVERTED_FIELDS` that would accept it, if any would without discarding data.
    pub fn conversion(&self) -> Option<&str> {
        let outer = self.place.strip_suffix(&self.name)?.strip_suffix('.');
        outer.filter(|_| self.kind == Lost::Name)
    }

    /// Says what to list where, as the end of a message. Empty if there is no such advice.
    pub fn advice(&self) -> String {
        if let Some(place) = self.conversion() {
            return format!(
                " (if that is intended, list `{place}` in `Service::CONVERTED_FIELDS`)"
            );
        }
        let lists = match self.waiver {
            None => return String::new(),
            Some(Waiver::Retired) => "`Service::RETIRED_FIELDS`",
            Some(Waiver::RetiredAndConverted) => {
                "both `Service::RETIRED_FIELDS` and `Service::CONVERTED_FIELDS`"
            }
        };
        format!(" (convert that data, or to discard it, list `{}` in {lists})", self.place)
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, name, place, .. } = self;
        match kind {
            Lost::Field => write!(f, "unknown field `{name}`"),
            Lost::Variant => {
                write!(f, "unknown variant `{name}`, which `#[serde(other)]` would hide")
            }
            Lost::Name => write!(
                f,
                "unknown name `{name}`, which a text, a map, `flatten` or `untagged` would take for data"
            ),
            Lost::Elements => write!(f, "`{place}` would lose elements"),
            Lost::Values => write!(f, "`{place}` would lose values, which its type does not keep"),
        }
    }
}

/// The fields that are considered for one that is gone.
const RENAMES: usize = 128;
