//! What still holds at a converted place: no stored name is ignored, and no collection becomes empty.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::{Field, Outcome, Walk};
use crate::guards::hash::mix;
use crate::service::encoding::item::{Head, Item, NIL};
use crate::service::encoding::loss::Lost;

/// What a conversion has left of the stored collections.
struct Remains<'a> {
    /// Whether the result is nothing but `None` or an empty collection.
    is_nothing: bool,
    /// Whether any collection in it is empty, and whether any is not.
    has_empty: bool,
    has_filled: bool,
    /// For each field of the result that is a collection, whether it is empty everywhere.
    fields: BTreeMap<&'a str, bool>,
}

impl<'a> Walk<'a> {
    /// Checks stored values that have become values of another form.
    pub(super) fn conversion(&mut self, stored: &[Item<'a>], kept: &[Item<'a>]) -> Outcome {
        self.check_field_is_read()?;
        let (mut fields, mut has_empty) = (BTreeMap::new(), false);
        for item in kept {
            self.kept.visit(*item, "", &mut |field, part| {
                if let Some(elements) = self.kept.elements(part) {
                    *fields.entry(field).or_insert(true) &= elements == 0;
                    has_empty |= elements == 0;
                }
            });
        }
        let is_nothing =
            kept.iter().all(|it| it.bytes == [NIL] || self.kept.elements(*it) == Some(0));
        let has_filled = fields.values().any(|is_empty| !is_empty);
        let remains = Remains { is_nothing, has_empty, has_filled, fields };
        // Several values are the elements of a collection.
        let depth = u64::from(stored.len() > 1);
        stored.iter().try_for_each(|item| self.converted(*item, depth, &remains))
    }

    /// `depth` counts the converted collections around the value.
    fn converted(&mut self, item: Item<'a>, depth: u64, remains: &Remains<'a>) -> Outcome {
        let is_filled = self.stored.elements(item) > Some(0);
        let inner = depth + u64::from(is_filled);
        if self.stored.name(item).is_some() {
            return self.check_variant_is_read(item);
        }
        if let Head::Map(_) = item.head() {
            let record = Rc::<[_]>::from_iter(item.entries());
            record.iter().try_for_each(|&(key, value)| {
                let Some(name) = self.stored.field(key) else {
                    return [key, value]
                        .into_iter()
                        .try_for_each(|it| self.converted(it, inner, remains));
                };
                let field = Field { name, kept_name: name, key, value, record: Rc::clone(&record) };
                self.enter(&field, |walk| {
                    if walk.stored.is_default(key) || walk.rules.retires(&walk.place) {
                        return Ok(());
                    }
                    walk.check_field_is_read()?;
                    walk.converted(value, depth, remains)
                })
            })?;
        } else {
            item.parts().try_for_each(|part| self.converted(part, inner, remains))?;
        }
        if is_filled && self.is_emptied(item, depth, remains) {
            return self.lose(Lost::AllElements);
        }
        Ok(())
    }

    fn is_emptied(&mut self, collection: Item<'a>, depth: u64, remains: &Remains<'a>) -> bool {
        if remains.is_nothing || remains.fields.get(self.innermost().0) == Some(&true) {
            return true;
        }
        // An empty collection under another name may be this one, or a new one. One inside an element
        // may also have gone with that element, which a conversion may drop.
        let may_be_emptied = remains.has_empty && (depth == 0 || !remains.has_filled);
        may_be_emptied && !self.uses_elements(collection, mix(depth, remains.has_filled.into()))
    }
}
