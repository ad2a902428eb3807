//! The syntax of orders to a controlled node.
//!
//! A line holds one or more orders, separated by `;`. Either all are applied or none:
//!
//! ```text
//! heal                                 clear all faults
//! cut TARGETS [in|out]                 drop every datagram
//! join TARGETS [in|out]                undo a cut
//! loss P TARGETS [in|out]              drop each datagram with probability P
//! duplicate P TARGETS [in|out]         duplicate each datagram with probability P
//! delay TIME[..TIME] TARGETS [in|out]  delay each datagram by a random time in this range
//! meet ID=HOST:PORT                    add a peer, or change its address
//! pause                                do nothing except read orders
//! resume                               continue
//! leave                                shut down gracefully; a leader hands over first
//! report on|off                        report traffic, in lines that start with `saw`
//! pace normal|slow|frozen              change the speed of the node's clock
//! propose BASE64                       append this encoded command, if the node leads
//! ```
//!
//! `TARGETS` is `peers`, `clients` or a list of peer ids (`2,3`). Without `in` or `out`, an order
//! applies to both directions. A probability is `0.3` or `30%`, and a time is `20ms`, `500us` or
//! `1s`. Zero clears a fault.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

use coracle::NodeId;
use coracle_server::internal::{Way, duration};
use data_encoding::BASE64;

use super::Pace;

/// An order to a controlled node.
#[derive(Clone, Debug, PartialEq)]
pub enum Order {
    /// Clear all faults.
    Heal,
    /// Do nothing until `Resume`.
    Pause,
    /// Continue after `Pause`.
    Resume,
    /// Shut down gracefully.
    Leave,
    /// Start or stop reporting traffic.
    Report(bool),
    /// Change the speed of the node's clock.
    Pace(Pace),
    /// Append this encoded command to the node's log. It must be alone on its line.
    Propose(Vec<u8>),
    /// Add a peer at this address, or move it there.
    Meet(NodeId, SocketAddr),
    /// Set or clear a fault.
    Set {
        /// The fault.
        fault: Fault,
        /// The affected links.
        targets: Targets,
        /// The affected direction, or `None` for both.
        way: Option<Way>,
    },
}

/// A fault on a link.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// Drop every datagram.
    Cut,
    /// Undo a cut.
    Join,
    /// Drop datagrams at random.
    Loss(Probability),
    /// Duplicate datagrams at random.
    Duplicate(Probability),
    /// Delay every datagram.
    Delay(Delay),
}

/// The links that a fault applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Targets {
    /// All peers.
    Peers,
    /// Every address that is not a peer's.
    Clients,
    /// These peers.
    Nodes(Vec<NodeId>),
}

/// A number from 0 to 1.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Probability(f64);

/// An inclusive range of random delays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delay {
    /// The lower bound.
    pub shortest: Duration,
    /// The upper bound; never below `shortest`.
    pub longest: Duration,
}

/// The reason a line of orders was rejected. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OrderError {
    /// The order is unknown or malformed.
    Unknown,
    /// A probability is invalid.
    NotAProbability,
    /// A duration is invalid, or longer than an hour.
    NotADelay,
    /// The targets are invalid.
    NotATarget,
    /// A peer is not an id with an address.
    NotAPeer,
    /// There is no such peer.
    NoPeer(NodeId),
}

/// Parses a line of orders.
///
/// # Errors
/// If one of them is invalid, or the line is empty.
pub fn parse_line(line: &str) -> Result<Vec<Order>, OrderError> {
    let orders = line.split(';').map(str::parse).collect::<Result<Vec<Order>, _>>()?;
    // A proposal may fail, and the other orders could not be undone then.
    let has_proposal = orders.iter().any(|order| matches!(order, Order::Propose(_)));
    if has_proposal && orders.len() > 1 { Err(OrderError::Unknown) } else { Ok(orders) }
}

/// Formats orders as one line.
pub fn to_line(orders: &[Order]) -> String {
    let orders: Vec<String> = orders.iter().map(Order::to_string).collect();
    orders.join("; ")
}

impl FromStr for Order {
    type Err = OrderError;

    fn from_str(text: &str) -> Result<Self, OrderError> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let (words, way) = match words.as_slice() {
            [words @ .., "in"] => (words, Some(Way::In)),
            [words @ .., "out"] => (words, Some(Way::Out)),
            words => (words, None),
        };
        let (fault, targets) = match *words {
            ["heal"] if way.is_none() => return Ok(Self::Heal),
            ["pause"] if way.is_none() => return Ok(Self::Pause),
            ["resume"] if way.is_none() => return Ok(Self::Resume),
            ["leave"] if way.is_none() => return Ok(Self::Leave),
            ["report", "on"] if way.is_none() => return Ok(Self::Report(true)),
            ["report", "off"] if way.is_none() => return Ok(Self::Report(false)),
            ["pace", name] if way.is_none() => {
                return Pace::named(name).map(Self::Pace).ok_or(OrderError::Unknown);
            }
            ["propose", command] if way.is_none() => {
                let command = BASE64.decode(command.as_bytes());
                return command.map(Self::Propose).map_err(|_| OrderError::Unknown);
            }
            ["meet", peer] if way.is_none() => return parse_peer(peer),
            ["cut", targets] => (Fault::Cut, targets),
            ["join", targets] => (Fault::Join, targets),
            ["loss", probability, targets] => (Fault::Loss(probability.parse()?), targets),
            ["duplicate", probability, targets] => {
                (Fault::Duplicate(probability.parse()?), targets)
            }
            ["delay", delay, targets] => (Fault::Delay(delay.parse()?), targets),
            _ => return Err(OrderError::Unknown),
        };
        Ok(Self::Set { fault, targets: targets.parse()?, way })
    }
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (fault, targets, way) = match self {
            Self::Heal => return f.write_str("heal"),
            Self::Pause => return f.write_str("pause"),
            Self::Resume => return f.write_str("resume"),
            Self::Leave => return f.write_str("leave"),
            Self::Report(true) => return f.write_str("report on"),
            Self::Report(false) => return f.write_str("report off"),
            Self::Pace(pace) => return write!(f, "pace {pace}"),
            Self::Propose(command) => {
                return write!(f, "propose {}", BASE64.encode(command));
            }
            Self::Meet(id, address) => return write!(f, "meet {id}={address}"),
            Self::Set { fault, targets, way } => (fault, targets, way),
        };
        match fault {
            Fault::Cut => write!(f, "cut {targets}")?,
            Fault::Join => write!(f, "join {targets}")?,
            Fault::Loss(Probability(loss)) => write!(f, "loss {loss} {targets}")?,
            Fault::Duplicate(Probability(twice)) => write!(f, "duplicate {twice} {targets}")?,
            Fault::Delay(delay) => write!(f, "delay {delay} {targets}")?,
        }
        match way {
            Some(Way::In) => f.write_str(" in"),
            Some(Way::Out) => f.write_str(" out"),
            None => Ok(()),
        }
    }
}

impl FromStr for Targets {
    type Err = OrderError;

    fn from_str(text: &str) -> Result<Self, OrderError> {
        match text {
            "peers" => Some(Self::Peers),
            "clients" => Some(Self::Clients),
            ids => ids.split(',').map(parse_id).collect::<Option<_>>().map(Self::Nodes),
        }
        .ok_or(OrderError::NotATarget)
    }
}

fn parse_peer(text: &str) -> Result<Order, OrderError> {
    let (id, address) = text.split_once('=').ok_or(OrderError::NotAPeer)?;
    let (id, address) = (parse_id(id), address.parse().ok());
    id.zip(address).map(|(id, address)| Order::Meet(id, address)).ok_or(OrderError::NotAPeer)
}

fn parse_id(text: &str) -> Option<NodeId> {
    parse_digits(text).and_then(|id| u32::try_from(id).ok()).map(NodeId)
}

/// Parses decimal digits only; `str::parse` would also accept a sign.
fn parse_digits(text: &str) -> Option<u64> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { text.parse().ok() } else { None }
}

impl fmt::Display for Targets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Peers => f.write_str("peers"),
            Self::Clients => f.write_str("clients"),
            Self::Nodes(ids) => {
                let ids: Vec<String> = ids.iter().map(NodeId::to_string).collect();
                f.write_str(&ids.join(","))
            }
        }
    }
}

impl Probability {
    /// Whether it never happens.
    pub const fn is_zero(self) -> bool {
        self.0 <= 0.0
    }

    /// The exact value, which [`Display`](fmt::Display) would round.
    pub const fn fraction(self) -> f64 {
        self.0
    }

    /// Whether the event happens, given a uniformly random `u32`.
    pub fn covers(self, drawn: u32) -> bool {
        f64::from(drawn) < self.0 * TWO_TO_32
    }
}

impl FromStr for Probability {
    type Err = OrderError;

    fn from_str(text: &str) -> Result<Self, OrderError> {
        let (digits, scale) = text.strip_suffix('%').map_or((text, 1.0), |digits| (digits, 100.0));
        let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        let number: Option<f64> = if is_plain { digits.parse().ok() } else { None };
        let probability = number.ok_or(OrderError::NotAProbability)? / scale;
        if probability > 1.0 {
            return Err(OrderError::NotAProbability);
        }
        Ok(Self(probability))
    }
}

/// Formats it as a percentage.
impl fmt::Display for Probability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = format!("{:.4}", self.0 * 100.0);
        write!(f, "{}%", percent.trim_end_matches('0').trim_end_matches('.'))
    }
}

impl Delay {
    /// Whether there is no delay.
    pub fn is_zero(self) -> bool {
        self.longest.is_zero()
    }
}

impl FromStr for Delay {
    type Err = OrderError;

    fn from_str(text: &str) -> Result<Self, OrderError> {
        let (shortest, longest) = text.split_once("..").unwrap_or((text, text));
        let (shortest, longest) = (parse_delay(shortest)?, parse_delay(longest)?);
        if shortest > longest {
            return Err(OrderError::NotADelay);
        }
        Ok(Self { shortest, longest })
    }
}

fn parse_delay(text: &str) -> Result<Duration, OrderError> {
    let delay = if text == "0" { Ok(Duration::ZERO) } else { duration::parse(text) };
    delay.ok().filter(|delay| *delay <= MAX_DELAY).ok_or(OrderError::NotADelay)
}

impl fmt::Display for Delay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [shortest, longest] = [self.shortest, self.longest].map(duration::format);
        if longest == shortest {
            write!(f, "{shortest}")
        } else {
            write!(f, "{shortest}..{longest}")
        }
    }
}

impl fmt::Display for OrderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("this is not an order"),
            Self::NotAProbability => {
                f.write_str("a probability is a number from 0 to 1, or from 0% to 100%")
            }
            Self::NotADelay => f.write_str(
                "a delay is a duration such as 20ms, 500us or 1s, or a range such as 5ms..20ms, up to an hour",
            ),
            Self::NotATarget => f.write_str("the targets are peers, clients, or ids such as 2,3"),
            Self::NotAPeer => f.write_str("a peer has the form ID=IP:PORT"),
            Self::NoPeer(id) => write!(f, "node {id} is not a peer"),
        }
    }
}

impl std::error::Error for OrderError {}

const TWO_TO_32: f64 = 4_294_967_296.0;
/// An hour.
const MAX_DELAY: Duration = Duration::from_hours(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_what_is_read() {
        for line in [
            "heal",
            "pause",
            "resume",
            "leave",
            "report on",
            "report off",
            "cut 3",
            "cut 2,3 in",
            "join peers out",
            "cut clients",
            "loss 0.3 peers out",
            "duplicate 1 4294967295",
            "delay 5ms..20ms clients in",
            "delay 500us 2",
            "heal; cut 3; loss 0.05 peers out",
            "meet 4=127.0.0.1:7; meet 5=[::1]:8; cut 4",
        ] {
            assert_eq!(to_line(&parse_line(line).unwrap()), line);
        }
    }

    #[test]
    fn a_number_may_be_written_in_more_than_one_way() {
        let order = |line: &str| parse_line(line).unwrap();
        assert_eq!(order("loss 30% peers"), order(" loss  0.3 peers "));
        assert_eq!(order("loss 0 peers"), order("loss 0.0% peers"));
        assert_eq!(order("delay 1s 2"), order("delay 1000ms..1000000us 2"));
        assert_eq!(order("delay 0 2"), order("delay 0us..0ms 2"));
    }

    #[test]
    fn everything_else_is_refused() {
        for (line, error) in [
            ("", OrderError::Unknown),
            ("heal;", OrderError::Unknown),
            ("heal in", OrderError::Unknown),
            ("report", OrderError::Unknown),
            ("report on in", OrderError::Unknown),
            ("heal 2", OrderError::Unknown),
            ("frob 2", OrderError::Unknown),
            ("cut", OrderError::Unknown),
            ("meet", OrderError::Unknown),
            ("meet 4=127.0.0.1:7 in", OrderError::Unknown),
            ("meet 4", OrderError::NotAPeer),
            ("meet x=127.0.0.1:7", OrderError::NotAPeer),
            ("meet 4=127.0.0.1", OrderError::NotAPeer),
            ("cut 2 3", OrderError::Unknown),
            ("cut 2 sideways", OrderError::Unknown),
            ("cut in", OrderError::Unknown),
            ("cut two", OrderError::NotATarget),
            ("cut 2,", OrderError::NotATarget),
            ("cut +2", OrderError::NotATarget),
            ("cut 4294967296", OrderError::NotATarget),
            ("loss 1.01 peers", OrderError::NotAProbability),
            ("loss 101% peers", OrderError::NotAProbability),
            ("loss -0.1 peers", OrderError::NotAProbability),
            ("loss nan peers", OrderError::NotAProbability),
            ("loss inf peers", OrderError::NotAProbability),
            ("loss 1e-3 peers", OrderError::NotAProbability),
            ("loss . peers", OrderError::NotAProbability),
            ("loss % peers", OrderError::NotAProbability),
            ("delay 20 peers", OrderError::NotADelay),
            ("delay 20ms..5ms peers", OrderError::NotADelay),
            ("delay 3601s peers", OrderError::NotADelay),
            ("delay 99999999999999999999s peers", OrderError::NotADelay),
            ("delay 18446744073709551615s peers", OrderError::NotADelay),
            ("delay ..5ms peers", OrderError::NotADelay),
            ("cut 2; frob", OrderError::Unknown),
        ] {
            assert_eq!(parse_line(line), Err(error), "{line}");
        }
        assert!(parse_line("delay 3600s peers; loss 100% peers").is_ok());
    }

    #[test]
    fn a_probability_covers_its_share_and_its_borders() {
        let covers = |text: &str, drawn| text.parse::<Probability>().unwrap().covers(drawn);
        assert!(!covers("0", 0));
        assert!(covers("1", u32::MAX));
        assert!(covers("50%", (1 << 31) - 1));
        assert!(!covers("50%", 1 << 31));
    }

    #[test]
    fn people_read_percentages() {
        let shown = |text: &str| text.parse::<Probability>().unwrap().to_string();
        assert_eq!(shown("0.3"), "30%");
        assert_eq!(shown("2.5%"), "2.5%");
        assert_eq!(shown("1"), "100%");
        assert_eq!(shown("0"), "0%");
    }
}
