//! A list of members in one string.

use std::io::{self, ErrorKind};

use coracle::NodeId;

/// Parses `ID=HOST:PORT,...`, or `HOST:PORT,...` with ids counted from 1.
pub fn parse(list: &str) -> io::Result<Vec<(NodeId, String)>> {
    let invalid = |why: String| {
        io::Error::new(ErrorKind::InvalidInput, format!("the members {list:?}: {why}"))
    };
    let has_ids = list.contains('=');
    let mut members: Vec<(NodeId, String)> = Vec::new();
    for (place, entry) in (1..).zip(list.split(',').map(str::trim)) {
        let member = match entry.split_once('=') {
            Some((id, address)) => id.trim().parse().ok().map(|id| (NodeId(id), address.trim())),
            None => (!has_ids).then_some((NodeId(place), entry)),
        };
        let Some((id, address)) = member.filter(|(_, address)| !address.is_empty()) else {
            return Err(invalid(format!("entry {place} must have the form ID=HOST:PORT")));
        };
        if members.iter().any(|(other, _)| *other == id) {
            return Err(invalid(format!("node {id} is listed twice")));
        }
        members.push((id, address.to_owned()));
    }
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_given_or_counted() {
        let member = |id, address: &str| (NodeId(id), address.to_owned());
        assert_eq!(parse("7=a:1, 3 = [::1]:2").unwrap(), [member(7, "a:1"), member(3, "[::1]:2")]);
        assert_eq!(parse("a:1,b:2").unwrap(), [member(1, "a:1"), member(2, "b:2")]);
    }

    #[test]
    fn a_bad_entry_is_named() {
        for (list, why) in [
            ("", "entry 1 must have the form ID=HOST:PORT"),
            ("a:1,,b:2", "entry 2 must have the form ID=HOST:PORT"),
            ("1=a:1,b:2", "entry 2 must have the form ID=HOST:PORT"),
            ("x=a:1", "entry 1 must have the form ID=HOST:PORT"),
            ("1=", "entry 1 must have the form ID=HOST:PORT"),
            ("1=a:1,1=b:2", "node 1 is listed twice"),
        ] {
            assert_eq!(
                parse(list).unwrap_err().to_string(),
                format!("the members {list:?}: {why}")
            );
        }
    }
}
