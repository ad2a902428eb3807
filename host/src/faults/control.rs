//! The control channel of a running node: orders on standard input, and one reply line each on
//! standard output.
//!
//! The node's first line says that it is listening, or that its port is in use. It answers an
//! applied line with `ok LINE`, and any other with `error: WHY; nothing has changed`. The end of
//! input stops the node, even if it is paused. Traffic reports, which start with `saw`, may appear
//! between replies: see `report`. With `--count-faults`, so may [`Counts`]. The reply to
//! `propose` starts with a line `appended INDEX TERM`.

use std::io::{self, ErrorKind, Write};
use std::net::SocketAddr;
use std::ops::ControlFlow;

use coracle::{EntryId, Index, ProposeError, Term};
use coracle_server::internal::StepsInternals;
use coracle_server::{End, ThreadMachine};
use log::info;

use super::order::{Order, parse_line};
use super::{Counts, Pace, SharedFaults};
use crate::os::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use crate::os::{self, Steps, UdpSocket};
use crate::system::lines::{Line, Lines};

/// The event loop's end of the channel, which applies pending orders.
pub struct Control {
    lines: Receiver<Line>,
    faults: SharedFaults,
    is_paused: bool,
    pace: Pace,
    printed_counts: Counts,
}

/// The reader's end of the channel.
pub struct Orders {
    lines: SyncSender<Line>,
}

impl Control {
    /// Creates both ends for a running node with these faults.
    pub fn new(faults: SharedFaults) -> (Orders, Self) {
        let (sender, lines) = sync_channel(QUEUE_CAPACITY);
        (
            Orders { lines: sender },
            Self {
                lines,
                faults,
                is_paused: false,
                pace: Pace::Normal,
                printed_counts: Counts::default(),
            },
        )
    }

    /// Applies pending orders, and blocks for more while the node is paused.
    ///
    /// # Errors
    /// If a reply cannot be written.
    pub fn follow<M: ThreadMachine>(
        &mut self,
        steps: &mut Steps<M>,
    ) -> io::Result<ControlFlow<()>> {
        self.print_counts()?;
        loop {
            let line = if self.is_paused {
                self.lines.recv().unwrap_or(Line::End)
            } else {
                match self.lines.try_recv() {
                    Ok(line) => line,
                    Err(TryRecvError::Empty) => return Ok(ControlFlow::Continue(())),
                    Err(TryRecvError::Disconnected) => Line::End,
                }
            };
            match line {
                Line::End => return Ok(ControlFlow::Break(())),
                Line::Unreadable(why) => {
                    answer(&format!("{REJECTED}{why}; nothing has changed"))?;
                }
                Line::Text(line) => match self.apply_line(&line, steps) {
                    Ok(reply) => answer(&reply)?,
                    Err(why) => answer(&format!("{REJECTED}{why}; nothing has changed"))?,
                },
            }
        }
    }

    /// Runs one round of the node, and reports its state before it waits.
    ///
    /// # Errors
    /// If the node cannot continue.
    pub fn turn<M: ThreadMachine>(&self, steps: &mut Steps<M>) -> io::Result<Option<End>> {
        #[cfg(feature = "http")]
        let round = self.faults.tap.begin_round();
        steps.pass_time()?;
        steps.receive();
        let end = steps.poll()?;
        #[cfg(feature = "http")]
        round.end(steps.node(), self.pace.speed(), super::report::describe);
        if end.is_none() {
            steps.wait()?;
        }
        Ok(end)
    }

    /// Prints after every round, since the node may be killed at any time.
    fn print_counts(&mut self) -> io::Result<()> {
        if !self.faults.reports_counts {
            return Ok(());
        }
        let counts = self.faults.get().counts;
        if std::mem::replace(&mut self.printed_counts, counts) == counts {
            return Ok(());
        }
        answer(&counts.to_line())
    }

    /// Applies a line of orders, and returns the reply.
    fn apply_line<M: ThreadMachine>(
        &mut self,
        line: &str,
        steps: &mut Steps<M>,
    ) -> Result<String, String> {
        let orders = parse_line(line).map_err(|why| why.to_string())?;
        self.faults.get().apply(&orders).map_err(|why| why.to_string())?;
        for order in orders {
            match order {
                Order::Pause => self.is_paused = true,
                Order::Resume => self.is_paused = false,
                Order::Leave => {
                    self.is_paused = false;
                    steps.handle().leave("an order asks for it");
                }
                Order::Report(is_wanted) => self.faults.report(is_wanted),
                Order::Pace(pace) => {
                    self.pace = pace;
                    steps.set_speed(pace.speed());
                }
                // Not logged, since a command may hold a secret.
                Order::Propose(command) => {
                    return Ok(format!("{}\n{APPLIED}{line}", propose(steps, &command)?));
                }
                Order::Heal | Order::Meet(..) | Order::Set { .. } => {}
            }
        }
        info!("following the order: {line}");
        Ok(format!("{APPLIED}{line}"))
    }
}

fn propose<M: ThreadMachine>(steps: &mut Steps<M>, command: &[u8]) -> Result<String, String> {
    let command = postcard::from_bytes(command).map_err(|_| "it cannot read the command")?;
    match steps.propose(&command) {
        Ok(EntryId { term, index }) => Ok(format!("{APPENDED}{index} {term}")),
        Err(ProposeError::NotLeader(Some(leader))) => Err(format!("it follows node {leader}")),
        Err(ProposeError::NotLeader(None)) => Err("it does not lead".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

impl Orders {
    /// Forwards standard input, calling `wake` to wake the event loop. The node stops when this
    /// returns.
    ///
    /// # Errors
    /// If reading fails.
    pub fn read(self, wake: impl Fn()) -> io::Result<()> {
        let mut input = Lines::new(os::stdin().lock());
        let result = loop {
            match input.read() {
                Ok(Line::End) => break Ok(()),
                Ok(line) => {
                    if self.lines.send(line).is_err() {
                        break Ok(());
                    }
                    wake();
                }
                Err(error) => break Err(error),
            }
        };
        drop(self);
        wake();
        result
    }
}

/// Binds a controlled node's socket and reports the result. Returns `None` if the address is in
/// use.
///
/// The node exits with its parent from then on. It normally notices the end of its input, but not
/// while a signal has stopped it, so this also requests a parent-death signal where the system has
/// one.
///
/// # Errors
/// If binding fails for another reason, or the reply cannot be written.
pub fn bind_controlled(address: SocketAddr) -> io::Result<Option<UdpSocket>> {
    os::process::die_with_parent()?;
    match UdpSocket::bind(address) {
        Ok(socket) => {
            answer(&format!("{LISTENING}{address}"))?;
            Ok(Some(socket))
        }
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            answer(&format!("{IN_USE}{address}"))?;
            Ok(None)
        }
        Err(error) => Err(io::Error::new(error.kind(), format!("{address}: {error}"))),
    }
}

/// A line from a node to the process that started it.
#[derive(Debug, PartialEq, Eq)]
pub enum NodeReply<'a> {
    /// It is listening.
    Listening,
    /// Its address is in use, and it has exited.
    InUse,
    /// It applied this line.
    Applied(&'a str),
    /// It appended a proposed command as this entry.
    Appended(EntryId),
    /// It rejected a line, for this reason.
    Rejected(&'a str),
}

impl<'a> NodeReply<'a> {
    /// Parses a line of a node's output, or returns `None` if it is not a reply.
    pub fn parse(line: &'a str) -> Option<Self> {
        if line.starts_with(LISTENING) {
            Some(Self::Listening)
        } else if line.starts_with(IN_USE) {
            Some(Self::InUse)
        } else if let Some(line) = line.strip_prefix(APPLIED) {
            Some(Self::Applied(line))
        } else if let Some(entry) = line.strip_prefix(APPENDED) {
            let (index, term) = entry.split_once(' ')?;
            let (index, term) = (Index(index.parse().ok()?), Term(term.parse().ok()?));
            Some(Self::Appended(EntryId { term, index }))
        } else {
            line.strip_prefix(REJECTED).map(Self::Rejected)
        }
    }
}

pub(super) fn answer(line: &str) -> io::Result<()> {
    let mut output = os::stdout().lock();
    writeln!(output, "{line}")?;
    output.flush()
}

const LISTENING: &str = "listening on ";
const IN_USE: &str = "in use: ";
const APPLIED: &str = "ok ";
const APPENDED: &str = "appended ";
const REJECTED: &str = "error: ";
const QUEUE_CAPACITY: usize = 16;
