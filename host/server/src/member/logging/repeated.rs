//! Suppresses repeated log lines.

use coracle::Ticks;

/// The last line, when it was logged, and how often it has repeated since.
#[derive(Default)]
pub struct Repeated {
    last: String,
    logged_at: Ticks,
    count: u32,
}

impl Repeated {
    /// The line to log, if any: new text at once, and repeated text after a while, with a count.
    pub fn line(&mut self, text: String, now: Ticks) -> Option<String> {
        let span = now.since(self.logged_at);
        let is_same = text == self.last;
        if is_same && span < INTERVAL {
            self.count = self.count.saturating_add(1);
            return None;
        }
        let line = if is_same && self.count > 0 {
            let span = std::time::Duration::from_micros(span.0).as_secs_f64();
            format!("{text} (and {} times in the {span:.1} s before)", self.count)
        } else {
            text.clone()
        };
        *self = Self { last: text, logged_at: now, count: 0 };
        Some(line)
    }
}

const INTERVAL: Ticks = Ticks(10_000_000);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_repeats_is_told_every_ten_seconds() {
        let mut beats = Repeated::default();
        // A heartbeat every 50 ms, for 30 s.
        let all = (0..600).map(|beat| beats.line("beat".to_owned(), Ticks(beat * 50_000)));
        let told: Vec<String> = all.flatten().collect();
        let again = "beat (and 199 times in the 10.0 s before)";
        assert_eq!(told, ["beat", again, again]);
        let other = beats.line("another beat".to_owned(), Ticks(30_000_000));
        assert_eq!(other.as_deref(), Some("another beat"), "what is new is told at once");
    }
}
