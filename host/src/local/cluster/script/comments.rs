//! Removes `/* comments */`, which may span lines, from a script.

use crate::text::commands::split_word;

/// Whether the lines so far end inside a comment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Comments {
    is_open: bool,
}

impl Comments {
    /// The line without its comments. One begins only where a word could, so `a/*` and `'/*'` stay.
    pub fn strip(&mut self, line: &str) -> String {
        let (mut kept, mut rest) = (String::new(), line.trim_start_matches('\u{feff}').trim());
        while !rest.is_empty() {
            if self.is_open {
                let Some((_, after)) = rest.split_once("*/") else { break };
                (self.is_open, rest) = (false, after.trim_start());
            } else if let Some(after) = rest.strip_prefix("/*") {
                (self.is_open, rest) = (true, after);
            } else {
                let (word, after) = rest.split_at(word_length(rest));
                kept.push_str(word);
                rest = after;
            }
        }
        kept
    }

    /// Whether a comment has begun and not ended.
    pub const fn is_open(self) -> bool {
        self.is_open
    }
}

/// The bytes of the first word with its quotes, and of the spaces after it.
fn word_length(text: &str) -> usize {
    let mut json = serde_json::Deserializer::from_str(text).into_iter::<serde_json::Value>();
    let after = if text.starts_with('#') {
        ""
    } else if text.starts_with('{') && matches!(json.next(), Some(Ok(_))) {
        text.get(json.byte_offset()..).unwrap_or_default().trim_start()
    } else {
        // The parser reports a quote that nothing closes.
        split_word(text).map_or_default(|(_, after)| after)
    };
    text.len() - after.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_may_stand_between_words_and_span_lines() {
        let mut comments = Comments::default();
        for (line, kept, is_open) in [
            ("\u{feff}/* it's all */", "", false),
            ("/**/wait /* a */ -t 1 /* b # c */ ", "wait -t 1 ", false),
            ("quit /*/", "quit ", true),
            ("start -n 'node", "", true),
            ("*/ quit", "quit", false),
        ] {
            assert_eq!((comments.strip(line).as_str(), comments.is_open()), (kept, is_open));
        }
    }

    #[test]
    fn words_quotes_json_and_line_comments_begin_none() {
        for line in [
            "set -k logs/* -v ' /* a  */'",
            "set -k it's -v \"a /* b\"",
            r#"send_msg {"key":"a \" /* b",  "value": " /*"}"#,
            "quit # /* a",
            "set -v 'a /* b",
        ] {
            let mut comments = Comments::default();
            assert_eq!((comments.strip(line).as_str(), comments.is_open()), (line, false));
        }
    }
}
