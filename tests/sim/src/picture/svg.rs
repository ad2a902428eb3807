//! Helpers that produce SVG markup, with all text escaped.

use std::fmt;

/// Text escaped for use between tags and in attributes.
pub struct Escaped<'a>(pub &'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars() {
            match character {
                '&' => f.write_str("&amp;")?,
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '"' => f.write_str("&quot;")?,
                '\'' => f.write_str("&#39;")?,
                // XML has no way to write these.
                '\0'..='\u{8}' | '\u{b}'..='\u{1f}' | '\u{fffe}' | '\u{ffff}' => {
                    f.write_str("\u{fffd}")?;
                }
                other => write!(f, "{other}")?,
            }
        }
        Ok(())
    }
}

/// Wraps text at `most` characters. A longer word gets its own line.
pub fn wrap(text: &str, most: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= most => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Truncates text to `most` characters, with an ellipsis.
pub fn shorten(text: &str, most: usize) -> String {
    if text.chars().count() <= most {
        return text.to_owned();
    }
    text.chars().take(most.saturating_sub(1)).chain(['…']).collect()
}

/// Converts a count for use in coordinates.
pub fn length(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX / 64)
}

/// How many letters of this width fit.
pub fn room(width: i32, letter: i32) -> usize {
    usize::try_from(width / letter).unwrap_or(0)
}

/// A blank background for a line of text.
pub fn paper(x: i32, y: i32, width: i32) -> String {
    format!("<rect class=\"paper\" x=\"{x}\" y=\"{y}\" width=\"{width}\" height=\"17\"/>\n")
}

/// Draws text at a position.
pub fn text(class: &str, x: i32, y: i32, words: &str) -> String {
    format!("<text class=\"{class}\" x=\"{x}\" y=\"{y}\">{}</text>\n", Escaped(words))
}

/// Groups elements under a title for tooltips and screen readers.
pub fn titled(class: &str, title: &str, marks: &str) -> String {
    let title = Escaped(title);
    format!("<g class=\"{class}\" role=\"img\"><title>{title}</title>{marks}</g>\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_can_end_its_element() {
        let text = Escaped("</text><script a=\"b\">'&\u{1}").to_string();
        assert_eq!(text, "&lt;/text&gt;&lt;script a=&quot;b&quot;&gt;&#39;&amp;\u{fffd}");
    }

    #[test]
    fn lines_are_not_longer_than_they_may_be() {
        assert_eq!(
            wrap("one two  three incomprehensibilities", 9),
            ["one two", "three", "incomprehensibilities"]
        );
        assert_eq!(shorten("commits 3", 9), "commits 3");
        assert_eq!(shorten("commits 13", 9), "commits …");
    }
}
