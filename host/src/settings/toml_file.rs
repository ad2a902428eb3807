//! TOML files, with errors that name the line and suggest the key that was meant.

use std::fmt::Display;
use std::ops::Range;
use std::path::Path;
use std::{fs, io};

use serde::de::DeserializeOwned;

use super::legacy::with_non_utf8_comments;
use crate::system::files;

/// Reads the text of a TOML file.
///
/// # Errors
/// They name the file, and the first line that is not text.
pub fn read(path: &Path) -> io::Result<String> {
    files::read(path).or_else(|error| match error.kind() {
        io::ErrorKind::InvalidData => with_non_utf8_comments(&fs::read(path)?).ok_or(error),
        _ => Err(error),
    })
}

/// The text of a file.
pub struct Source<'a> {
    pub path: &'a Path,
    pub text: &'a str,
}

impl Source<'_> {
    /// Deserializes the text.
    ///
    /// # Errors
    /// They have the form `PATH:LINE: reason`.
    pub fn parse<T: DeserializeOwned>(&self) -> io::Result<T> {
        toml::from_str(self.text).map_err(|error| {
            let span = error.span().unwrap_or(0..0);
            let is_syntax = self.text.parse::<toml::Table>().is_err();
            let cause = self.line_at(span.start).filter(|_| is_syntax).and_then(typing_mistake);
            self.error(span, cause.unwrap_or_else(|| reworded(error.message())))
        })
    }

    fn line_at(&self, offset: usize) -> Option<&str> {
        let start = self.text.get(..offset)?.rfind('\n').map_or(0, |end| end + 1);
        self.text[start..].lines().next()
    }

    /// An error in these bytes of the text.
    pub fn error(&self, span: Range<usize>, why: impl Display) -> io::Error {
        let line = 1 + self.text.bytes().take(span.start).filter(|byte| *byte == b'\n').count();
        io::Error::new(io::ErrorKind::InvalidData, format!("{}:{line}: {why}", self.path.display()))
    }
}

/// The message for a key that is not one of `known`.
pub fn unknown_key(key: &str, known: &[&str]) -> String {
    match suggest(key, known.iter().copied()) {
        Some(suggestion) => format!("unknown key `{key}`; did you mean `{suggestion}`?"),
        None => format!("unknown key `{key}`; the keys here are {}", known.join(", ")),
    }
}

/// The known word that a misspelt one most resembles, if any is close.
pub fn suggest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word = word.to_lowercase().replace('_', "-");
    let scored = known.into_iter().map(|it| (strsim::jaro_winkler(&word, &it.to_lowercase()), it));
    let best = scored.max_by(|one, other| one.0.total_cmp(&other.0));
    best.filter(|(score, _)| *score >= MIN_SIMILARITY).map(|(_, suggestion)| suggestion)
}

/// The likely cause of a syntax error in this line, which the parser would describe misleadingly.
fn typing_mistake(line: &str) -> Option<String> {
    let code = line.split('#').next().unwrap_or_default();
    let is_invisible =
        |it: char| !it.is_ascii() && it.is_whitespace() || "\u{200b}\u{feff}".contains(it);
    if let Some(character) = code.chars().find(|it| is_invisible(*it)) {
        let what = if character == '\u{a0}' { "a no-break space" } else { "an unusual space" };
        return Some(format!(
            "the line has {what} (U+{:04X}): type it again",
            u32::from(character)
        ));
    }
    if code.contains(['\u{201c}', '\u{201d}', '\u{201e}', '\u{2018}', '\u{2019}']) {
        return Some("the line has typographic quotes: use plain ones, \"like these\"".to_owned());
    }
    let is_value = |text: &str| text.parse::<toml::Value>().is_ok();
    let values = code.split('=').skip(1).filter_map(|rest| rest.split([',', '}']).next());
    let mut values = values.map(str::trim).filter(|it| !it.contains(['"', '\'', '{', '[']));
    let bare = values.find(|value| !value.is_empty() && !is_value(value))?;
    Some(format!("text needs quotes: write \"{bare}\""))
}

/// Restates serde's messages in TOML's terms. It lists the expected keys only in their text.
fn reworded(message: &str) -> String {
    let quoted: Vec<&str> = message.split('`').skip(1).step_by(2).collect();
    match quoted.as_slice() {
        [key, known @ ..] if message.starts_with("unknown field") => unknown_key(key, known),
        [key] if message.starts_with("missing field") => format!("the key `{key}` is missing"),
        _ => message.trim_end().to_owned(),
    }
}

const MIN_SIMILARITY: f64 = 0.8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latin_1_is_accepted_in_a_comment_and_refused_in_a_value() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |bytes: &[u8]| {
            fs::write(file.path(), bytes).unwrap();
            read(file.path()).map(|text| text.parse::<toml::Table>().unwrap().to_string())
        };
        assert_eq!(read(b"# f\xfcr uns\nname = \"a\" # B\xfcro\n").unwrap(), "name = \"a\"\n");
        let refusal = read(b"id = 1\nname = \"a # B\xfcro\"\n").unwrap_err().to_string();
        assert!(refusal.contains("line 2: the text is not UTF-8"), "{refusal}");
    }
}
