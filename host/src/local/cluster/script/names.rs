//! Reads node names from chistributed's configuration file.

use std::path::Path;

use coracle_server::internal::limits::MAX_NODES;

use crate::system::files;

/// The lines of a text file.
///
/// # Errors
/// If it is unreadable or implausibly large.
pub fn lines(path: &Path) -> Result<Vec<String>, String> {
    let text = files::read_at_most(path, MAX_BYTES).map_err(|error| error.to_string())?;
    Ok(text.replace("\r\n", "\n").split(['\n', '\r']).map(str::to_owned).collect())
}

/// The names in the file, with numbered ones in numeric order.
///
/// # Errors
/// Names the invalid line, or says that there are no names.
pub fn read(path: &Path) -> Result<Vec<String>, String> {
    let named = |why| format!("{}{why}", path.display());
    parse(&lines(path)?).map(in_order).map_err(named)
}

/// The default names.
pub fn defaults(count: usize) -> Vec<String> {
    (1..=count).map(|number| format!("node-{number}")).collect()
}

fn parse(lines: &[String]) -> Result<Vec<String>, String> {
    let mut names: Vec<String> = Vec::new();
    let mut is_list = false;
    for (number, line) in (1..).zip(lines) {
        let line = line.split('#').next().unwrap_or_default();
        let mut text = line;
        if let Some((key, value)) = option(line) {
            is_list = key.eq_ignore_ascii_case("nodes");
            text = value;
        }
        let words = text.split(|it: char| it.is_whitespace() || PUNCTUATION.contains(&it));
        for name in words.filter(|word| is_list && !word.is_empty() && *word != "-") {
            if names.iter().any(|other| other == name) {
                return Err(format!(":{number}: {name} is named twice"));
            }
            names.push(name.to_owned());
        }
        if names.len() > MAX_NODES {
            return Err(format!(":{number}: a cluster has at most {MAX_NODES} nodes"));
        }
    }
    if names.is_empty() {
        return Err(": no nodes are listed: add a line such as nodes: node-1 node-2 node-3".into());
    }
    Ok(names)
}

/// Parses an option's name and value. The value may continue on following lines.
fn option(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.split_once([':', '=', '\u{ff1a}'])?;
    let key = key.trim_matches(|it: char| it.is_whitespace() || PUNCTUATION.contains(&it));
    let is_key = !key.is_empty() && !key.contains(char::is_whitespace);
    is_key.then_some((key, value))
}

/// Sorts names numbered from 1 by their numbers, so that they match the ids in logs.
pub fn in_order(mut names: Vec<String>) -> Vec<String> {
    let number = |name: &String| {
        let digits = name.rsplit(|it: char| !it.is_ascii_digit()).next()?;
        digits.parse::<usize>().ok()
    };
    let mut numbers: Vec<Option<usize>> = names.iter().map(number).collect();
    numbers.sort_unstable();
    if numbers.into_iter().eq((1..=names.len()).map(Some)) {
        names.sort_by_key(number);
    }
    names
}

/// Punctuation around listed names, including typographic quotes.
const PUNCTUATION: [char; 9] =
    [',', '[', ']', '"', '\'', '\u{201c}', '\u{201d}', '\u{2018}', '\u{2019}'];
/// Larger than any handwritten script.
const MAX_BYTES: u64 = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Result<Vec<String>, String> {
        parse(&text.lines().map(str::to_owned).collect::<Vec<_>>()).map(in_order)
    }

    #[test]
    fn names_stand_in_one_line_or_in_a_list() {
        let three = Ok(["node-1", "node-2", "node-3"].map(str::to_owned).to_vec());
        for text in [
            "node-executable: python node.py\nnodes: node-1 node-2 node-3",
            "nodes: node-3 node-1 node-2 # all\nnode-executable: ./node",
            "  nodes :\tnode-1,node-2, node-3",
            "nodes: \"node-1 node-2 node-3\"",
            "nodes: node-1 node-2\n  node-3\nother: 5",
            "---\nnodes:\n  - node-1\n  - node-2\n  - node-3\n",
            "nodes: [node-1, node-2, 'node-3']",
            "Nodes = node-1 node-2 node-3",
        ] {
            assert_eq!(names(text), three, "{text}");
        }
        assert_eq!(names("nodes: b a"), Ok(vec!["b".to_owned(), "a".to_owned()]));
        assert_eq!(names("nodes: n7 n9"), Ok(vec!["n7".to_owned(), "n9".to_owned()]));
    }

    #[test]
    fn an_error_names_its_line_or_the_form() {
        assert_eq!(names("\nnodes: a b\n  a"), Err(":3: a is named twice".to_owned()));
        let none = ": no nodes are listed: add a line such as nodes: node-1 node-2 node-3";
        for text in ["", "nodes:", "node: node-1", "node-1 node-2"] {
            assert_eq!(names(text), Err(none.to_owned()), "{text}");
        }
        let many = format!("nodes: {}", defaults(33).join(" "));
        assert_eq!(names(&many), Err(":1: a cluster has at most 32 nodes".to_owned()));
        let missing = read(Path::new("/nowhere/three.conf")).unwrap_err();
        assert!(missing.starts_with("/nowhere/three.conf: "), "{missing}");
        if cfg!(unix) {
            let endless = lines(Path::new("/dev/zero")).unwrap_err();
            assert!(endless.contains("more than"), "{endless}");
        }
    }
}
