//! The cluster file: one `node0: host:port` per line.
//!
//! The parser tolerates quotes, capitals, and `=` for the first colon.

use std::io;
use std::path::Path;

use coracle::NodeId;
use coracle_server::internal::address::normalize;

use crate::system::files;

/// The listed nodes, in file order.
#[derive(Debug, PartialEq, Eq)]
pub struct Config(Vec<(NodeId, String)>);

impl Config {
    /// Reads a file. `#` begins a comment, and lines may be blank.
    ///
    /// # Errors
    /// Names the file and the invalid line.
    pub fn read(path: &Path) -> io::Result<Self> {
        Self::parse(&files::read(path)?).map_err(|error| {
            let SyntaxError { line, why } = error;
            io::Error::other(format!("{}:{line}: {why}", path.display()))
        })
    }

    /// Splits the list into this node's address and the other nodes.
    ///
    /// # Errors
    /// If the node is not listed.
    pub fn split(mut self, number: NodeId) -> Result<(String, Vec<(NodeId, String)>), String> {
        let position = self.0.iter().position(|(id, _)| *id == number);
        let Some(position) = position else {
            let listed: Vec<String> = self.0.iter().map(|(id, _)| format!("node{id}")).collect();
            return Err(format!("it does not list node{number}, only {}", listed.join(", ")));
        };
        let (_, address) = self.0.remove(position);
        Ok((address, self.0))
    }

    fn parse(text: &str) -> Result<Self, SyntaxError> {
        let mut nodes: Vec<(NodeId, String)> = Vec::new();
        let unified = text.replace("\r\n", "\n").replace(WIDE_COLON, ":");
        for (line, text) in (1..).zip(unified.split(['\n', '\r'])) {
            let text = unquote(without_comment(text));
            if text.is_empty() || is_markup(text) {
                continue;
            }
            let (id, address) = node(text).map_err(|why| SyntaxError { line, why })?;
            if nodes.iter().any(|(other, _)| *other == id) {
                return Err(SyntaxError { line, why: format!("node{id} is listed twice") });
            }
            nodes.push((id, address));
        }
        if nodes.is_empty() {
            let why = format!("it lists no node; {FORM}");
            return Err(SyntaxError { line: text.lines().count().max(1), why });
        }
        Ok(Self(nodes))
    }
}

/// Parses a node number: `1` or `node1`.
///
/// # Errors
/// If it is neither.
pub fn parse_number(text: &str) -> Result<u32, String> {
    let name = text.split_at_checked(NODE.len());
    let number = name.filter(|(node, _)| node.eq_ignore_ascii_case(NODE)).map(|(_, number)| number);
    let number = number.unwrap_or(text).parse();
    number.map_err(|_| format!("{text:?} is not the number of a node, such as 1 for node1"))
}

/// A syntax error and its line.
#[derive(Debug, PartialEq, Eq)]
struct SyntaxError {
    line: usize,
    why: String,
}

/// Whether the line is an INI section, a YAML document marker or a Markdown fence.
fn is_markup(line: &str) -> bool {
    let is_section = line.starts_with('[') && line.ends_with(']');
    is_section || line == "---" || line.starts_with("```")
}

/// Strips the comment. `//` and `;` start one only after a space, since an address may contain
/// them.
fn without_comment(line: &str) -> &str {
    let line = line.split('#').next().unwrap_or_default();
    let marks = line.match_indices("//").chain(line.match_indices(';'));
    let before = marks.filter_map(|(at, _)| line.get(..at));
    let is_whole = |before: &&str| before.is_empty() || before.ends_with(is_space);
    before.filter(is_whole).min_by_key(|before| before.len()).unwrap_or(line)
}

/// Parses `node0: host:port`, tolerating the punctuation of YAML, JSON and INI files.
fn node(text: &str) -> Result<(NodeId, String), String> {
    let text = text.trim_prefix("- ").trim_start_matches(is_space);
    let text = text.trim_start_matches(QUOTES).trim_end_matches([',', ';']);
    let (node, rest) = text.split_at_checked(NODE.len()).ok_or(FORM)?;
    let rest = rest.trim_start();
    let end = rest.find(|character: char| !character.is_ascii_digit()).unwrap_or(rest.len());
    let (digits, rest) = rest.split_at(end);
    let is_separated = rest.is_empty()
        || rest.starts_with([':', '='])
        || rest.starts_with(QUOTES)
        || rest.starts_with(is_space);
    if !node.eq_ignore_ascii_case(NODE) || digits.is_empty() || !is_separated {
        return Err(FORM.to_owned());
    }
    let number = digits.parse().map_err(|_| format!("the number must not exceed {}", u32::MAX))?;
    let rest = rest.trim_prefix(QUOTES).trim_start_matches(is_space);
    let mut address = unquote(rest.trim_prefix([':', '='])).to_owned();
    if let Some((host, port)) = address.rsplit_once(':') {
        address = format!("{host}:{}", port.trim_start_matches(is_space));
    }
    Ok((NodeId(number), checked_address(&address)?))
}

fn checked_address(address: &str) -> Result<String, String> {
    if address.is_empty() {
        return Err(format!("{FORM}; the address is missing"));
    }
    if address.contains(char::is_whitespace) {
        return Err(format!("{FORM}; {address:?} is not an address"));
    }
    if let Some((_, port)) = address.rsplit_once(':')
        && !port.contains([']', '/'])
        && !port.parse::<u16>().is_ok_and(|port| port > 0)
    {
        return Err(format!("{port:?} is not a port: it must be a number from 1 to 65535"));
    }
    normalize(address).map_err(|error| format!("{FORM}; {error}"))
}

/// Strips surrounding spaces and one pair of quotes.
fn unquote(text: &str) -> &str {
    let text = text.trim_matches(is_space);
    let quoted = text.strip_circumfix(QUOTES, QUOTES);
    quoted.map_or(text, |text| text.trim_matches(is_space))
}

/// Includes the invisible characters that come with pasted text.
fn is_space(character: char) -> bool {
    character.is_whitespace() || ['\u{feff}', '\u{200b}'].contains(&character)
}

const FORM: &str = "a line has the form node0: host:port";
const NODE: &str = "node";
/// The colon of East Asian keyboards.
const WIDE_COLON: char = '\u{ff1a}';
/// Straight quotes, and the curly ones that word processors substitute.
const QUOTES: [char; 6] = ['"', '\'', '\u{201c}', '\u{201d}', '\u{2018}', '\u{2019}'];

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Vec<(u32, String)>, (usize, String)> {
        let nodes = Config::parse(text).map_err(|SyntaxError { line, why }| (line, why))?;
        Ok(nodes.0.into_iter().map(|(id, address)| (id.0, address)).collect())
    }

    #[test]
    fn comments_and_blank_lines_are_no_nodes() {
        let text = "# three\n\nnode0: localhost:18812\n  node1 :localhost:18813 # two\r\n\
            \t\nnode7:[::1]:18814";
        let nodes = [(0, "localhost:18812"), (1, "localhost:18813"), (7, "[::1]:18814")];
        assert_eq!(parse(text), Ok(nodes.map(|(id, address)| (id, address.to_owned())).into()));
    }

    #[test]
    fn a_line_is_understood_as_people_write_it() {
        for line in [
            "Node2: localhost:18812",
            "NODE2:localhost:18812",
            "node2 = localhost:18812",
            "node2=localhost:18812",
            "node2: udp://localhost:18812",
            "node2 localhost:18812",
            "node 2: localhost:18812",
            "node2\t:\tlocalhost:18812",
            "node2: \"localhost:18812\"",
            "node2: 'localhost:18812' # the second",
            "node2: \u{201c}localhost:18812\u{201d}",
            "  \"node2\": \"localhost:18812\",",
            "node2 = localhost:18812;",
            "\u{feff}node2:\u{a0}localhost:18812\u{200b}",
            "; two\rnode2: localhost:18812\r",
            "node2 = localhost:18812 ; the second",
            "// two\nnode2: localhost:18812 // the second",
            "- node2: localhost:18812",
            "node2: localhost: 18812",
            "node2\u{ff1a}localhost:18812",
            "[nodes]\nnode2 = localhost:18812",
            "---\nnode2: localhost:18812",
            "```yaml\nnode2: localhost:18812\n```",
        ] {
            assert_eq!(parse(line), Ok(vec![(2, "localhost:18812".to_owned())]), "{line}");
        }
    }

    #[test]
    fn a_host_or_a_port_may_be_missing() {
        let nodes = [(0, "a:50051"), (1, "[::1]:50051"), (2, ":7")];
        let expected = nodes.map(|(id, address)| (id, address.to_owned())).into();
        assert_eq!(parse("node0: a\nnode1: [::1]\nnode2: :7"), Ok(expected));
    }

    #[test]
    fn a_file_may_be_saved_in_utf_16_or_with_a_mark() {
        let text = "\u{feff}node0: a:1\r\nnode1: b:2\r\n";
        let wide = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        let nodes = vec![(NodeId(0), "a:1".to_owned()), (NodeId(1), "b:2".to_owned())];
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [text.as_bytes().to_vec(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
            std::fs::write(file.path(), bytes).unwrap();
            assert_eq!(Config::read(file.path()).unwrap(), Config(nodes.clone()));
        }
        std::fs::write(file.path(), b"node0: a:1\nnode1: caf\xe9:2\n").unwrap();
        let error = Config::read(file.path()).unwrap_err().to_string();
        assert!(error.contains(": line 2: the text is not UTF-8"), "{error}");
    }

    #[test]
    fn an_error_names_its_line() {
        let first = "node0: localhost:18812\n";
        for (wrong, why) in [
            ("nonsense", FORM),
            ("node: localhost:1", FORM),
            ("node-1: localhost:1", FORM),
            ("node1", FORM),
            ("node1.example.com:1", FORM),
            ("m\u{fc}de1: localhost:1", FORM),
            ("node1:", "a line has the form node0: host:port; the address is missing"),
            ("node1: 9000", FORM),
            ("node1: http://localhost:1", FORM),
            ("node1: local host:1", FORM),
            ("node1: localhost:0", "\"0\" is not a port"),
            ("node1: localhost:65536", "\"65536\" is not a port"),
            ("node4294967296: localhost:1", "the number must not exceed 4294967295"),
            ("node0: localhost:2", "node0 is listed twice"),
            ("node00: localhost:2", "node0 is listed twice"),
        ] {
            let (line, said) = parse(&format!("{first}{wrong}\n{first}")).unwrap_err();
            assert_eq!(line, 2, "{wrong}");
            assert!(said.starts_with(why), "{wrong}: {said}");
        }
        assert!(parse("").unwrap_err().1.starts_with("it lists no node"));
        assert_eq!(parse("# none\n\n").unwrap_err().0, 2);
    }

    #[test]
    fn a_node_is_known_by_its_number_or_its_name() {
        assert_eq!(["7", "node7", "Node07"].map(parse_number), [Ok(7), Ok(7), Ok(7)]);
        for wrong in ["", "node", "one", "-1", "node-1", "4294967296"] {
            assert!(parse_number(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_node_is_one_of_those_that_are_listed() {
        let config = || Config::parse("node0: a:1\nnode5: b:2\nnode2: c:3").unwrap();
        let others = vec![(NodeId(0), "a:1".to_owned()), (NodeId(2), "c:3".to_owned())];
        assert_eq!(config().split(NodeId(5)), Ok(("b:2".to_owned(), others)));
        let error = "it does not list node1, only node0, node5, node2".to_owned();
        assert_eq!(config().split(NodeId(1)), Err(error));
    }

    #[test]
    #[cfg_attr(windows, ignore = "needs /dev/zero")]
    fn a_file_that_is_none_or_too_large_is_an_error() {
        let error = Config::read(Path::new("/nowhere/nodes")).unwrap_err().to_string();
        assert!(error.starts_with("/nowhere/nodes: "), "{error}");
        let error = Config::read(Path::new("/dev/zero")).unwrap_err().to_string();
        assert!(error.ends_with("it has more than 65536 bytes"), "{error}");
    }
}
