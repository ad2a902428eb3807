//! Datagrams in flight, whose fate the script decides.

use super::pattern::Pattern;
use super::text;
use crate::network::Address;
use crate::queue::Micros;

/// One datagram in flight.
#[derive(Clone, Debug)]
pub struct Flying {
    /// Its sender.
    pub from: Address,
    /// Its receiver.
    pub to: Address,
    /// Its kind.
    pub kind: &'static str,
    /// Its one-line description.
    pub text: String,
    /// The datagram.
    pub bytes: Box<[u8]>,
    /// When it arrives, if the script lets time pass.
    pub due: Micros,
    /// Whether it waits for the script to release or deliver it.
    pub is_held: bool,
    /// Its index in the script's film.
    pub number: usize,
}

impl Flying {
    fn is_meant(&self, pattern: &Pattern) -> bool {
        pattern.means(self.from, self.to, self.kind)
    }
}

/// The immediate fate of a sent datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is in flight.
    Flying,
    /// It is held.
    Held,
    /// The link is cut.
    Lost,
}

/// The network: every datagram in flight, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Wire {
    /// The datagrams in flight.
    pub flying: Vec<Flying>,
    /// Links on which everything is lost.
    cuts: Vec<(Address, Address)>,
    /// Datagrams that match these patterns are held when sent.
    holds: Vec<Pattern>,
    /// The delay of each datagram.
    pub latency: Micros,
}

impl Wire {
    /// Sends a datagram.
    pub fn send(
        &mut self,
        from: Address,
        to: Address,
        bytes: &[u8],
        now: Micros,
        number: usize,
    ) -> (Fate, String) {
        let (kind, says) = text::datagram(bytes);
        let says = if says.is_empty() { says } else { format!(" {says}") };
        let line = format!("{}->{} {kind}{says}", text::end_name(from), text::end_name(to));
        if self.is_cut(from, to) {
            return (Fate::Lost, line);
        }
        let is_held = self.holds.iter().any(|hold| hold.means(from, to, kind));
        let due = now.plus(self.latency);
        let text = line.clone();
        self.flying.push(Flying {
            from,
            to,
            kind,
            text,
            bytes: bytes.into(),
            due,
            is_held,
            number,
        });
        (if is_held { Fate::Held } else { Fate::Flying }, line)
    }

    /// Whether this link is cut.
    #[must_use]
    pub fn is_cut(&self, from: Address, to: Address) -> bool {
        self.cuts.contains(&(from, to))
    }

    /// The indices of matching datagrams, oldest first.
    #[must_use]
    pub fn meant(&self, pattern: &Pattern) -> Vec<usize> {
        let places = self.flying.iter().enumerate();
        places.filter(|(_, it)| it.is_meant(pattern)).map(|(place, _)| place).collect()
    }

    /// Takes the oldest matching datagrams, at most `most`.
    pub fn take(&mut self, pattern: &Pattern, most: usize) -> Vec<Flying> {
        let mut taken = Vec::new();
        let mut left = Vec::new();
        for it in std::mem::take(&mut self.flying) {
            let is_taken = taken.len() < most && it.is_meant(pattern);
            if is_taken { taken.push(it) } else { left.push(it) }
        }
        self.flying = left;
        taken
    }

    /// Takes the oldest datagram that is not held, whether or not it is due.
    pub fn take_oldest(&mut self) -> Option<Flying> {
        let place = self.flying.iter().position(|it| !it.is_held)?;
        Some(self.flying.remove(place))
    }

    /// Takes the earliest datagram, if it is due.
    pub fn take_due(&mut self, now: Micros) -> Option<Flying> {
        let (due, place) = self.next_due()?;
        (due <= now).then(|| self.flying.remove(place))
    }

    /// When the next datagram is due.
    #[must_use]
    pub fn next_due(&self) -> Option<(Micros, usize)> {
        let places = self.flying.iter().enumerate();
        places.filter(|(_, it)| !it.is_held).map(|(place, it)| (it.due, place)).min()
    }

    /// Holds matching datagrams, both current and future.
    pub fn hold(&mut self, pattern: Pattern) -> usize {
        let mut count = 0;
        for it in self.flying.iter_mut().filter(|it| it.is_meant(&pattern)) {
            it.is_held = true;
            count += 1;
        }
        self.holds.push(pattern);
        count
    }

    /// Releases the hold that was written as `pattern`, or all holds.
    pub fn release(&mut self, pattern: Option<&Pattern>, now: Micros) -> Option<usize> {
        let before = self.holds.len();
        self.holds.retain(|hold| pattern.is_some_and(|it| it.written() != hold.written()));
        if pattern.is_some() && before == self.holds.len() {
            return None;
        }
        let holds = std::mem::take(&mut self.holds);
        let mut count = 0;
        for it in self.flying.iter_mut().filter(|it| it.is_held) {
            it.is_held = holds.iter().any(|hold| it.is_meant(hold));
            if !it.is_held {
                it.due = now.plus(self.latency);
                count += 1;
            }
        }
        self.holds = holds;
        Some(count)
    }

    /// Cuts a link. Its datagrams in flight are lost, unless they are held.
    pub fn cut(&mut self, from: Address, to: Address) -> usize {
        if from == to || self.is_cut(from, to) {
            return 0;
        }
        self.cuts.push((from, to));
        let before = self.flying.len();
        self.flying.retain(|it| it.is_held || (it.from, it.to) != (from, to));
        before - self.flying.len()
    }

    /// Heals the matching links.
    pub fn heal(&mut self, pattern: &Pattern) {
        self.cuts.retain(|(from, to)| !pattern.is_link(*from, *to));
    }
}
