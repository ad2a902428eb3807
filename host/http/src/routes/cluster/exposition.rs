//! The Prometheus text format.

use std::fmt::{Display, Write};

/// The media type of the format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A page of metrics.
#[derive(Default)]
pub struct Page {
    text: String,
}

impl Page {
    /// Writes a gauge.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "gauge", help);
        self.line(name, &[], value);
    }

    /// Writes a counter, whose name ends with `_total`.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "counter", help);
        self.line(name, &[], value);
    }

    /// Writes constant information as labels.
    pub fn info(&mut self, name: &str, help: &str, labels: &[(&str, &dyn Display)]) {
        self.family(name, "gauge", help);
        self.line(name, labels, 1);
    }

    /// Like `info`, with a series for each set of labels.
    pub fn infos<'a, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        series: impl Iterator<Item = [(&'a str, &'a String); N]>,
    ) {
        for (position, labels) in series.enumerate() {
            if position == 0 {
                self.family(name, "gauge", help);
            }
            self.line(name, &labels.map(|(label, value)| (label, value as &dyn Display)), 1);
        }
    }

    /// Writes one gauge per label value, or nothing if there are none.
    pub fn gauges<L: Display, V: Display>(
        &mut self,
        (name, help): (&str, &str),
        label: &str,
        values: impl IntoIterator<Item = (L, V)>,
    ) {
        let mut values = values.into_iter().peekable();
        if values.peek().is_some() {
            self.family(name, "gauge", help);
        }
        for (label_value, value) in values {
            self.line(name, &[(label, &label_value)], value);
        }
    }

    /// Returns the text.
    pub fn finish(self) -> String {
        self.text
    }

    // Writing to a string cannot fail.
    fn family(&mut self, name: &str, kind: &str, help: &str) {
        let _written = write!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
    }

    fn line(&mut self, name: &str, labels: &[(&str, &dyn Display)], value: impl Display) {
        self.text.push_str(name);
        for (position, (label, label_value)) in labels.iter().enumerate() {
            let separator = if position == 0 { '{' } else { ',' };
            let _written =
                write!(self.text, "{separator}{label}=\"{}\"", escaped(&label_value.to_string()));
        }
        let end = if labels.is_empty() { "" } else { "}" };
        let _written = writeln!(self.text, "{end} {value}");
    }
}

fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

/// Displays microseconds as seconds.
pub struct Seconds(pub u64);

impl Display for Seconds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{:06}", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_never_ends_its_line() {
        let mut page = Page::default();
        page.info("a_info", "What a is.", &[("b", &"x\"\n\\"), ("c", &2)]);
        page.gauges(("d", "None."), "e", Vec::<(u8, u8)>::new());
        page.gauge("f_seconds", "How long.", Seconds(1_000_250));
        let lines = [
            "# HELP a_info What a is.",
            "# TYPE a_info gauge",
            r#"a_info{b="x\"\n\\",c="2"} 1"#,
            "# HELP f_seconds How long.",
            "# TYPE f_seconds gauge",
            "f_seconds 1.000250",
        ];
        assert_eq!(page.finish().lines().collect::<Vec<_>>(), lines);
    }
}
