//! Compares two maps: the fields by their names, and the other entries as a collection.

use std::rc::Rc;

use rmpv::ValueRef;

use super::matching::Elements;
use super::scalars::{Number, is_empty};
use super::{Changes, Field, Outcome, Walk};
use crate::service::encoding::item::{Head, Item};
use crate::service::encoding::loss::Lost;
use crate::service::encoding::names::MAX_NAMES;
use crate::service::encoding::notes::Hint;

/// A field of the reader's, and the stored value with the same name.
struct Kept<'a> {
    name: &'a str,
    key: Item<'a>,
    value: Item<'a>,
    stored: Option<Item<'a>>,
}

impl<'a> Walk<'a> {
    pub(super) fn maps(&mut self, stored: Item<'a>, kept: Item<'a>) -> Outcome {
        let names = [(self.stored, stored), (self.kept, kept)].map(|(document, map)| {
            map.entries().filter(|(key, _)| document.field(*key).is_some()).count()
        });
        if names == [0, 0] || names.iter().any(|count| *count > MAX_NAMES) {
            return self.entries(stored, kept, Elements::of(stored), Elements::of(kept));
        }
        let (mut fields, mut kept_data) = (Vec::new(), Elements::entries());
        let mut has_variants_as_keys = false;
        for (key, value) in kept.entries() {
            has_variants_as_keys |= self.kept.has(key, Hint::Key);
            match self.kept.field(key) {
                Some(name) => fields.push(Kept { name, key, value, stored: None }),
                None => kept_data.offsets.push(key.at),
            }
        }
        let record = Rc::<[_]>::from_iter(stored.entries());
        // A key that is not noted as a name may be one to the reader, as when JSON becomes a struct.
        let is_field = |key: Item<'_>| fields.iter().any(|field| key.text() == Some(field.name));
        let takes_keys_for_names = kept_data.offsets.is_empty()
            && (!self.stored.extent.has_names() && record.len() <= fields.len()
                || record.iter().any(|(key, _)| is_field(*key)));
        let (mut common, mut gone, mut stored_data) = (Vec::new(), Vec::new(), Elements::entries());
        for &(key, value) in record.iter() {
            let field = key.text().map(|name| Field {
                name,
                kept_name: name,
                key,
                value,
                record: Rc::clone(&record),
            });
            let twin = |field: &Field<'_>| fields.iter().position(|it| it.name == field.name);
            let is_name = self.stored.field(key).is_some() && !has_variants_as_keys;
            match field {
                Some(field) if let Some(index) = twin(&field) => {
                    fields[index].stored = Some(value);
                    common.push((field, fields[index].value));
                }
                Some(field) if is_name || takes_keys_for_names => gone.push(field),
                _ => stored_data.offsets.push(key.at),
            }
        }
        // A field that its writer has skipped must not come back with another value.
        if self.is_writer && gone.is_empty() && fields.iter().any(|it| it.stored.is_none()) {
            return self.lose(Lost::Value);
        }
        if !fields.is_empty() {
            self.flattened(&mut gone, &mut kept_data)?;
        }
        let is_collection = stored_data.offsets.len() == kept_data.offsets.len();
        self.entries(stored, kept, stored_data, kept_data)?;
        for (field, kept) in common {
            self.enter(&field, |walk| walk.under_lists(|walk| walk.value(field.value, kept)))?;
        }
        if gone.is_empty() || !is_collection { Ok(()) } else { self.gone(gone, fields) }
    }

    /// Judges the stored fields that a flattened map has caught, and removes them from both lists.
    fn flattened(&mut self, gone: &mut Vec<Field<'a>>, data: &mut Elements) -> Outcome {
        let whole = self.kept.value;
        for field in std::mem::take(gone) {
            let is_match = |at: &usize| whole.part_at(*at).bytes == field.key.bytes;
            let Some(index) = data.offsets.iter().position(is_match) else {
                gone.push(field);
                continue;
            };
            let value = whole.part_at(whole.part_at(data.offsets.remove(index)).end());
            self.enter(&field, |walk| {
                walk.under_lists(|walk| walk.differs(Lost::Value, field.value, &[value]))
            })?;
        }
        Ok(())
    }

    /// serde reads a struct from a tuple by position.
    pub(super) fn tuple_as_record(&mut self, stored: Item<'a>, kept: Item<'a>) -> Outcome {
        let is_record = kept.entries().all(|(key, _)| self.kept.field(key).is_some());
        let values = kept.entries().map(|(_, value)| value);
        if is_record && let Ok(changes) = self.attempt(|walk| walk.in_order(stored.parts(), values))
        {
            self.accept(changes);
            return Ok(());
        }
        self.differs(Lost::Value, stored, &[kept])
    }

    /// Judges the stored fields that the reader does not write.
    fn gone(&mut self, gone: Vec<Field<'a>>, mut fields: Vec<Kept<'a>>) -> Outcome {
        let (mut missing, mut has_unlisted, mut names_record) = (Vec::new(), false, false);
        for field in gone {
            let (may_be_dropped, is_converted) = self.enter(&field, |walk| {
                let may_be_dropped =
                    walk.stored.is_default(field.key) || walk.rules.retires(&walk.place);
                if !may_be_dropped {
                    walk.check_field_is_read()?;
                }
                Ok((may_be_dropped, walk.rules.converts(&walk.place)))
            })?;
            // An empty value or a zero may be left out by `skip_serializing_if`.
            if !may_be_dropped && !self.take_alias(&field, &mut fields) && !self.is_skipped(&field)
            {
                // A key that may be data is unsuitable as an entry of a list.
                let is_noted = self.stored.field(field.key).is_some();
                names_record |= !is_converted && (!is_noted || has_unlisted);
                has_unlisted |= !is_converted;
                missing.push(field);
            }
        }
        // One list entry should cover one conversion.
        if names_record && !self.is_converted && !self.is_own() {
            return self.lose(Lost::Value);
        }
        fields.retain(|field| field.stored.is_none_or(|stored| stored.bytes != field.value.bytes));
        let others = Vec::from_iter(fields.iter().map(|field| field.value));
        missing.iter().try_for_each(|field| {
            self.enter(field, |walk| {
                walk.under_lists(|walk| walk.differs(Lost::Value, field.value, &others))
            })
        })
    }

    /// Whether a field is only left out while it is empty, zero or `false`.
    fn is_skipped(&mut self, field: &Field<'a>) -> bool {
        let other: &[u8] = match field.value.head() {
            _ if !is_empty(field.value) => return false,
            Head::Scalar(ValueRef::Boolean(_)) => b"\xc3",
            Head::Scalar(scalar) if Number::of(&scalar).is_some() => b"\x01",
            _ => return true,
        };
        self.enter(field, |walk| walk.is_read(field.key, field.value, other))
    }

    /// Looks for a new field that has the value of a stored one, and removes it from the list.
    fn take_alias(&mut self, field: &Field<'a>, fields: &mut Vec<Kept<'a>>) -> bool {
        let may_be_variant = field.record.len() == 1 && fields.len() == 1;
        // At a converted place, any value would do.
        let is_converted = std::mem::replace(&mut self.is_converted, false);
        let mut found: Option<(usize, Changes)> = None;
        for (index, new) in fields.iter().enumerate().filter(|(_, it)| it.stored.is_none()) {
            if may_be_variant && !self.is_renamed(field.key, new.key) {
                break;
            }
            // The type is asked first, which spares a walk through each pair of unrelated values.
            let is_equal = field.value.bytes == new.value.bytes;
            if !is_equal && !self.enter(field, |walk| walk.is_alias(field.key, new.key)) {
                continue;
            }
            let renamed = Field { kept_name: new.name, ..field.clone() };
            let step = |walk: &mut Self| walk.value(field.value, new.value);
            let Ok(changes) = self.enter(&renamed, |walk| walk.attempt(step)) else { continue };
            // Any text would pass for one that is lost.
            if changes.places.is_empty()
                || self.enter(field, |walk| walk.is_moved(field.key, new.key))
            {
                found = Some((index, changes));
                break;
            }
        }
        self.is_converted = is_converted;
        let is_listed = is_converted || self.enter(field, |walk| walk.rules.converts(&walk.place));
        let Some((index, changes)) = found else { return false };
        fields.remove(index);
        if !is_listed {
            self.accept(changes);
        }
        true
    }
}
