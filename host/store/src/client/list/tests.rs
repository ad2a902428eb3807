use super::*;

fn event(version: u64, key: &str, what: EventKind) -> Event {
    Event::new(version, key.into(), what)
}

fn whole(value: &str) -> Content {
    Content::Whole(value.into())
}

/// Pages that were read while keys changed, and the changes since the first page, some of which the later pages
/// show already.
#[test]
fn what_has_changed_since_the_first_page_makes_a_list_consistent() {
    let page = [("a", 3, "old"), ("b", 4, "gone since"), ("d", 12, "seen in a later page")];
    let items = page.map(|(key, version, value)| (key.into(), (version, whole(value))));
    let mut keys = Keys { items: items.into(), is_last: true, ..Keys::default() };
    for event in [
        event(11, "a", EventKind::Set(whole("new"))),
        event(11, "d", EventKind::Set(whole("first"))),
        event(12, "d", EventKind::Set(whole("seen in a later page"))),
        event(13, "b", EventKind::Deleted),
        event(14, "c", EventKind::Set(Content::Long(5000))),
        event(15, "never seen", EventKind::Ended),
    ] {
        keys.change(event);
    }
    keys.next = Some(cursor_after(15));
    let (listing, _) = keys.listing(usize::MAX);
    assert_eq!(listing.at, 15);
    assert_eq!(listing.next(), cursor_after(15));
    let items = listing.items.iter();
    let items: Vec<_> = items.map(|item| (&item.key[..], item.version, &item.value)).collect();
    assert_eq!(
        items,
        [
            (&b"a"[..], 11, &whole("new")),
            (&b"c"[..], 14, &Content::Long(5000)),
            (&b"d"[..], 12, &whole("seen in a later page")),
        ]
    );
}

#[test]
fn a_page_takes_only_the_changes_of_the_keys_that_it_covers() {
    let mut keys = Keys::new(Some(b"b"));
    let item = Item { key: b"d".to_vec(), version: 3, value: whole("old") };
    keys.add(Page { items: vec![item], is_last: false });
    for key in ["a", "b", "c", "d", "e"] {
        keys.change(event(11, key, EventKind::Set(whole("new"))));
    }
    let (listing, is_last) = keys.listing(5);
    let found: Vec<_> = listing.items.iter().map(|item| (&item.key[..], item.version)).collect();
    assert_eq!((found, is_last), (vec![(&b"c"[..], 11), (b"d", 11)], false));
}
