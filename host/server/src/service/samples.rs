//! Sends a member a command that it is asked about, and collects the parts there.

use std::collections::VecDeque;
use std::net::SocketAddr;

use crate::guards::probe::{Probe, Probed, Sampled};
use crate::inquiry::{Inquiries, SHORT_TIMEOUT};

/// The long commands that are arriving, the oldest first.
#[derive(Default)]
pub struct Samples(VecDeque<Sample>);

struct Sample {
    /// The checksum and the length.
    id: (u32, usize),
    bytes: Vec<u8>,
    has: Vec<bool>,
    missing: usize,
    /// It stays, for parts that are sent again.
    answer: Sampled,
}

impl Samples {
    /// Takes a part, in any order. `judge` sees the command once it is whole.
    pub fn add(
        &mut self,
        id @ (_, length): (u32, usize),
        offset: usize,
        part: &[u8],
        judge: impl FnOnce(&[u8]) -> Sampled,
    ) -> Sampled {
        let is_part = offset.is_multiple_of(PART_BYTES)
            && offset < length
            && part.len() == PART_BYTES.min(length - offset);
        if !is_part || length > SAMPLE_BYTES {
            return Sampled::Incomplete;
        }
        if part.len() == length {
            return judge(part);
        }
        let place = self.0.iter().position(|it| it.id == id).unwrap_or_else(|| self.begin(id));
        let sample = &mut self.0[place];
        if !std::mem::replace(&mut sample.has[offset / PART_BYTES], true) {
            sample.bytes[offset..][..part.len()].copy_from_slice(part);
            sample.missing -= 1;
            if sample.missing == 0 {
                sample.answer = judge(&std::mem::take(&mut sample.bytes));
            }
        }
        sample.answer.clone()
    }

    fn begin(&mut self, id @ (_, length): (u32, usize)) -> usize {
        // The leader sends one command at a time that fills a window, and shorter ones beside it.
        let is_long = |it: &Sample| it.has.len() >= WINDOW;
        if length.div_ceil(PART_BYTES) >= WINDOW {
            self.0.retain(|it| !is_long(it));
        }
        if self.0.len() > 2 * CHECKS {
            let spare = self.0.iter().position(|it| it.missing == 0);
            self.0.remove(spare.or_else(|| self.0.iter().position(|it| !is_long(it))).unwrap_or(0));
        }
        let missing = length.div_ceil(PART_BYTES);
        let (bytes, has) = (vec![0; length], vec![false; missing]);
        self.0.push_back(Sample { id, bytes, has, missing, answer: Sampled::Incomplete });
        self.0.len() - 1
    }
}

/// Asks a member whether it understands a command. `None` if it does not answer.
pub async fn ask(
    inquiries: &Inquiries,
    address: SocketAddr,
    command: &[u8],
) -> Option<Result<(), String>> {
    let (checksum, length) = (crc32fast::hash(command), command.len());
    // A member that has made room for other commands drops the parts, which are then sent again.
    for _ in 0..ATTEMPTS {
        let parts = (0..).step_by(PART_BYTES).zip(command.chunks(PART_BYTES));
        let mut probes = parts.map(|(offset, part)| {
            inquiries.probe(
                &[address],
                Probe::Sample { checksum, length, offset, part },
                SHORT_TIMEOUT,
            )
        });
        let mut in_flight: VecDeque<_> = probes.by_ref().take(WINDOW).collect();
        while let Some(probe) = in_flight.pop_front() {
            match probe.await {
                Probed::Answer(Sampled::Incomplete) => in_flight.extend(probes.next()),
                Probed::Answer(Sampled::Decodes) => return Some(Ok(())),
                Probed::Answer(Sampled::Fails(why)) => return Some(Err(why)),
                Probed::Unsupported => return Some(Err("it does not run a `Service`".to_owned())),
                Probed::Silent => return None,
            }
        }
    }
    None
}

/// The datagrams that a check of this command has in flight to one member.
pub fn in_flight(command: &[u8]) -> usize {
    command.len().div_ceil(PART_BYTES).clamp(1, WINDOW)
}

pub const PART_BYTES: usize = 1000;
/// The datagrams that all checks together have in flight to one member, which its socket must hold.
pub const CHECKS: usize = 96;
const WINDOW: usize = 64;
const ATTEMPTS: usize = 3;
const SAMPLE_BYTES: usize = 64 << 20;
const _: () = assert!(2 * WINDOW > CHECKS);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_commands_do_not_displace_a_long_one() {
        let (mut samples, part, parts) = (Samples::default(), [0; PART_BYTES], 9000_u32);
        for number in 0..parts {
            let (length, offset) = (parts as usize * PART_BYTES, number as usize * PART_BYTES);
            let answer = samples.add((0, length), offset, &part, |_| Sampled::Decodes);
            assert_eq!(answer == Sampled::Decodes, number == parts - 1);
            samples.add((number, 2 * PART_BYTES), 0, &part, |_| Sampled::Decodes);
        }
        assert!(samples.0.len() <= 2 * CHECKS + 1);
    }

    #[test]
    fn the_parts_of_several_commands_arrive_in_any_order() {
        let (mut samples, long) =
            (Samples::default(), Vec::from_iter((0..=255_u8).cycle().take(2500)));
        let mut add = |checksum: u32, offset: usize| {
            let part = &long[offset..(offset + PART_BYTES).min(2500)];
            samples.add((checksum, 2500), offset, part, |whole| {
                assert_eq!(whole, long);
                Sampled::Decodes
            })
        };
        for (checksum, offset) in [(1, 2000), (2, 0), (1, 0), (1, 0), (1, 500), (2, 1000)] {
            assert_eq!(add(checksum, offset), Sampled::Incomplete);
        }
        for (checksum, offset) in [(1, 1000), (2, 2000), (1, 0)] {
            assert_eq!(add(checksum, offset), Sampled::Decodes);
        }
        let huge = samples.add((3, usize::MAX), 0, &long[..PART_BYTES], |_| Sampled::Decodes);
        assert_eq!(huge, Sampled::Incomplete);
    }
}
