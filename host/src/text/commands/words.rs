//! Shell-style quoting.

use std::borrow::Cow;

/// Splits off the first word, unquoted, and trims the rest. Inside a word, an apostrophe or an
/// unmatched quote is literal.
///
/// # Errors
/// The word's opening quote, if it is never closed.
pub fn split_word(text: &str) -> Result<(String, &str), char> {
    let (mut word, mut rest) = (String::new(), text.trim());
    let mut may_open = true;
    while let Some(character) = rest.chars().next().filter(|character| !character.is_whitespace()) {
        let tail = rest.get(character.len_utf8()..).unwrap_or_default();
        let opens = character == '"' || character == '\'' && may_open;
        if opens && let Some((quoted, after)) = split_quoted(tail, character) {
            word.push_str(&quoted);
            (rest, may_open) = (after, true);
        } else if opens && word.is_empty() {
            return Err(character);
        } else if character == '\\'
            && let Some(escaped @ (' ' | '"' | '\'')) = tail.chars().next()
        {
            word.push(escaped);
            (rest, may_open) = (tail.get(1..).unwrap_or_default(), true);
        } else {
            word.push(character);
            (rest, may_open) = (tail, false);
        }
    }
    Ok((word, rest.trim_start()))
}

/// Strips the quotes from a single quoted word, and returns any other text unchanged.
pub fn unquoted(text: &str) -> Cow<'_, str> {
    match split_word(text) {
        Ok((word, "")) if text.starts_with(QUOTES) => word.into(),
        Ok(_) | Err(_) => text.into(),
    }
}

/// The line up to its first unquoted word that `starts_comment`.
pub fn before_comment(line: &str, starts_comment: fn(&str) -> bool) -> &str {
    let mut rest = line.trim();
    while let Some(word) = rest.split_whitespace().next() {
        if starts_comment(word) {
            return line.trim_end().strip_suffix(rest).unwrap_or(line).trim_end();
        }
        // A quote that nothing closes is text.
        rest = split_word(rest).map_or_else(|_| rest[word.len()..].trim_start(), |it| it.1);
    }
    line
}

/// Splits at the closing quote.
fn split_quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let mut quoted = String::new();
    let mut chars = text.chars();
    while let Some(character) = chars.next() {
        if character == quote {
            return Some((quoted, chars.as_str()));
        }
        let is_escape = character == '\\' && quote == '"' && chars.as_str().starts_with(ESCAPED);
        quoted.push(if is_escape { chars.next()? } else { character });
    }
    None
}

const QUOTES: [char; 2] = ['"', '\''];
/// The characters that a backslash escapes inside double quotes.
const ESCAPED: [char; 4] = ['"', '\\', '$', '`'];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_mean_what_they_mean_in_a_shell() {
        for (text, word, rest) in [
            (r#""a b" c"#, "a b", "c"),
            ("'a b'  'c  d'", "a b", "'c  d'"),
            (r#"a" b"c d"#, "a bc", "d"),
            (r"a\ b c", "a b", "c"),
            (r"'it'\''s' me", "it's", "me"),
            (r#""\"a\" \\ \n" x"#, r#""a" \ \n"#, "x"),
            (r#""""#, "", ""),
        ] {
            assert_eq!(split_word(text), Ok((word.to_owned(), rest)), "{text}");
        }
        assert_eq!(split_word("\"a b"), Err('"'));
        assert_eq!(split_word("'"), Err('\''));
    }

    #[test]
    fn apostrophes_and_backslashes_in_a_word_stay() {
        for (text, word, rest) in [
            (r#"it's Bob's "hat""#, "it's", r#"Bob's "hat""#),
            (r"a\b c", r"a\b", "c"),
            (r#"5" pipe"#, r#"5""#, "pipe"),
        ] {
            assert_eq!(split_word(text), Ok((word.to_owned(), rest)), "{text}");
        }
    }

    #[test]
    fn a_text_of_several_words_keeps_its_quotes() {
        for text in [r#""a" and "b""#, r#"{"a": 1}"#, "'tis so", "5", "it's"] {
            assert_eq!(unquoted(text), text);
        }
        assert_eq!(unquoted("'c  d'"), "c  d");
        assert_eq!(unquoted("\"\""), "");
    }
}
