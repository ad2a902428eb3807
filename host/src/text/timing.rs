//! Heartbeat and election timeouts, as they are written on the command line.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use clap::{Args, ValueEnum};
use coracle::{Ticks, Timing};
use coracle_server::internal::duration;

/// Heartbeat and election options.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct TimingArguments {
    /// Timing preset for the network; use the same one on all nodes
    ///
    /// Sets the defaults of --heartbeat and --election.
    #[arg(long, value_enum, value_name = "PROFILE", default_value_t)]
    pub profile: Profile,
    /// Heartbeat interval [default: from --profile; 50ms for lan]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub heartbeat: Option<Duration>,
    /// Range of the random election timeout [default: three to six heartbeats; 7s..10s for quiet]
    #[arg(long, value_name = "MIN..MAX")]
    pub election: Option<DurationRange>,
}

/// A timing preset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Profile {
    /// Local networks: 50ms heartbeats, failover within half a second
    #[default]
    Lan,
    /// Round trips of 50 to 300 ms: 250ms heartbeats, failover within two seconds
    Wan,
    /// LTE, satellite or battery power: 3s heartbeats, failover within ten seconds, under 0.6 MB
    /// per hour
    Quiet,
}

impl Profile {
    fn timing(self) -> Timing {
        match self {
            Self::Lan => {
                Timing { retransmit_min: RETRANSMIT_MIN, ..Timing::from_heartbeat(HEARTBEAT) }
            }
            Self::Wan => Timing::wan(SECOND),
            Self::Quiet => Timing::quiet(SECOND),
        }
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Lan => "lan",
            Self::Wan => "wan",
            Self::Quiet => "quiet",
        })
    }
}

impl TimingArguments {
    /// Converts the options to the core's `Timing`.
    ///
    /// # Errors
    /// An explanation, if the timeouts are inconsistent.
    pub fn timing(&self) -> Result<Timing, String> {
        let profile = self.profile.timing();
        // Scale elections to an explicit heartbeat: the profile's could be shorter than it.
        let mut timing = self.heartbeat.map_or(profile, |it| Timing::from_heartbeat(ticks(it)));
        timing.retransmit_min = profile.retransmit_min.min(timing.heartbeat);
        if let Some(DurationRange { min, max }) = self.election {
            (timing.election_min, timing.election_max) = (ticks(min), ticks(max));
        }
        let Timing { heartbeat, election_min: min, election_max: max, .. } = timing;
        let show = |ticks: Ticks| duration::format(Duration::from_micros(ticks.0));
        if heartbeat < MIN_HEARTBEAT || max > MAX_ELECTION {
            let (least, most) = (show(MIN_HEARTBEAT), show(MAX_ELECTION));
            return Err(format!("heartbeat and election timeouts must be from {least} to {most}"));
        }
        if min <= heartbeat {
            let (min, heartbeat) = (show(min), show(heartbeat));
            return Err(format!(
                "the shortest election timeout ({min}) must be longer than the heartbeat \
                 ({heartbeat}), or every heartbeat comes too late"
            ));
        }
        if max < min {
            let (min, max) = (show(min), show(max));
            return Err(format!(
                "the longest election timeout ({max}) is below the shortest ({min})"
            ));
        }
        Ok(timing)
    }
}

/// A range of durations, written as `150ms..300ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DurationRange {
    /// The lower bound.
    pub min: Duration,
    /// The upper bound.
    pub max: Duration,
}

impl FromStr for DurationRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (min, max) = text
            .split_once("..")
            .ok_or_else(|| format!("{text:?} is not a range: write 150ms..300ms"))?;
        Ok(Self { min: duration::parse(min)?, max: duration::parse(max)? })
    }
}

impl fmt::Display for DurationRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", duration::format(self.min), duration::format(self.max))
    }
}

fn ticks(duration: Duration) -> Ticks {
    Ticks(duration::micros(duration))
}

const SECOND: Ticks = Ticks(1_000_000);
const HEARTBEAT: Ticks = Ticks(50_000);
const RETRANSMIT_MIN: Ticks = Ticks(100);
const MIN_HEARTBEAT: Ticks = Ticks(1000);
const MAX_ELECTION: Ticks = Ticks(3_600_000_000);

#[cfg(test)]
mod tests {
    use super::*;

    fn timing(heartbeat: &str, election: &str) -> Result<(u64, u64, u64), String> {
        with_profile(Profile::Lan, heartbeat, election)
    }

    fn with_profile(
        profile: Profile,
        heartbeat: &str,
        election: &str,
    ) -> Result<(u64, u64, u64), String> {
        let arguments = TimingArguments {
            profile,
            heartbeat: (!heartbeat.is_empty()).then(|| duration::parse(heartbeat).unwrap()),
            election: (!election.is_empty()).then(|| election.parse().unwrap()),
        };
        let Timing { heartbeat, election_min, election_max, .. } = arguments.timing()?;
        Ok((heartbeat.0, election_min.0, election_max.0))
    }

    #[test]
    fn a_range_has_two_durations_with_units() {
        let range = |text: &str| text.parse::<DurationRange>().map(|range| range.to_string());
        assert_eq!(range("150 ms..1m").unwrap(), "150ms..60s");
        assert_eq!(range("150..300ms").unwrap_err(), "\"150\" needs a unit, such as 150s or 150ms");
        assert!(range("150ms").is_err());
    }

    #[test]
    fn elections_follow_the_heartbeat_unless_they_are_given() {
        assert_eq!(timing("", ""), Ok((50_000, 150_000, 300_000)));
        assert_eq!(timing("5ms", ""), Ok((5000, 15_000, 30_000)));
        assert_eq!(timing("6s", "20s..30s"), Ok((6_000_000, 20_000_000, 30_000_000)));
        assert_eq!(timing("", "51ms..51ms"), Ok((50_000, 51_000, 51_000)));
    }

    #[test]
    fn a_profile_sets_both_spans_unless_they_are_given() {
        assert_eq!(with_profile(Profile::Wan, "", ""), Ok((250_000, 750_000, 1_500_000)));
        assert_eq!(with_profile(Profile::Quiet, "", ""), Ok((3_000_000, 7_000_000, 10_000_000)));
        let (beat, range) = (6_000_000, (18_000_000, 36_000_000));
        assert_eq!(with_profile(Profile::Quiet, "6s", ""), Ok((beat, range.0, range.1)));
        assert_eq!(with_profile(Profile::Quiet, "1s", "2s..3s"), timing("1s", "2s..3s"));
        let slower = with_profile(Profile::Quiet, "", "20s..30s");
        assert_eq!(slower, Ok((3_000_000, 20_000_000, 30_000_000)));
        assert!(with_profile(Profile::Quiet, "", "1s..2s").unwrap_err().contains("heartbeat (3s)"));
    }

    #[test]
    fn what_a_node_did_without_profiles_it_does_still() {
        let usual = TimingArguments::default().timing();
        let [heartbeat, election_min, election_max, retransmit_min] =
            [50_000, 150_000, 300_000, 100].map(Ticks);
        assert_eq!(usual, Ok(Timing { heartbeat, election_min, election_max, retransmit_min }));
    }

    #[test]
    fn spans_that_do_not_go_together_are_refused_with_the_reason() {
        let shorter = timing("200ms", "150ms..300ms").unwrap_err();
        assert!(shorter.contains("(150ms) must be longer than the heartbeat (200ms)"), "{shorter}");
        assert!(timing("50ms", "50ms..300ms").is_err());
        let swapped = timing("50ms", "300ms..150ms").unwrap_err();
        assert!(swapped.contains("(150ms) is below the shortest (300ms)"), "{swapped}");
        assert!(timing("999us", "").unwrap_err().contains("from 1ms to 3600s"));
        assert_eq!(timing("1ms", ""), Ok((1000, 3000, 6000)));
        assert!(timing("1ms", "2ms..3600s").is_ok());
        assert!(timing("1ms", "2ms..3600.1s").is_err());
    }
}
