//! One turn: the clients, and the check that the members have applied what those counted.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use tokio::time::sleep;

use crate::Result;
use crate::table::{Put, Tally};

/// A system, and the interface that its clients call.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Side {
    /// The leader's handle of a `StateMachine`
    Machine,
    /// The leader's handle of a `Service`
    Leader,
    /// A follower's handle of a `Service`
    Follower,
    /// One `Remote` of a `Service`, which all clients share
    Remote,
    /// The leader's handle of a `Database`; it needs --directory
    Database,
    /// openraft's leader, with a thread for each member
    Openraft,
    /// openraft's leader, with one pool of threads for all members
    OpenraftPool,
}

/// The clients of a turn. Each sends its next command when the last one has been answered.
#[derive(Clone, Copy)]
pub struct Load {
    pub clients: u32,
    pub bytes: usize,
    pub seconds: Duration,
}

/// The result of a turn. Its text passes between builds, so it must not change.
#[derive(Clone, Copy)]
pub struct Outcome {
    /// Successful commands per second.
    pub rate: f64,
    pub failed: u64,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    done: u64,
    failed: u64,
}

impl Side {
    pub const fn is_peer(self) -> bool {
        matches!(self, Self::Openraft | Self::OpenraftPool)
    }
}

impl Load {
    /// Warms up, measures and checks. The clients are tasks of the caller's runtime.
    ///
    /// `send` yields whether a command has succeeded, and `read` the tally of member 0, 1 or 2.
    pub async fn run<S: Future<Output = bool> + Send, R: Future<Output = Result<Tally>>>(
        self,
        send: impl Fn(Put) -> S + Clone + Send + 'static,
        read: impl Fn(usize) -> R,
    ) -> Result<Outcome> {
        let warm_up = self.drive(send.clone(), self.seconds / 4).await?;
        let began = Instant::now();
        let timed = self.drive(send, self.seconds).await?;
        let rate = timed.done as f64 / began.elapsed().as_secs_f64();
        let all = warm_up.plus(timed);
        self.check(all, read).await?;
        Ok(Outcome { rate, failed: all.failed })
    }

    /// Sends commands for a duration, and then waits for those in flight.
    async fn drive<S: Future<Output = bool> + Send>(
        self,
        send: impl Fn(Put) -> S + Clone + Send + 'static,
        duration: Duration,
    ) -> Result<Counts> {
        let is_over = Arc::new(AtomicBool::new(false));
        let value: Arc<str> = "x".repeat(self.bytes).into();
        let spawn = |client| {
            let (send, is_over, value) = (send.clone(), Arc::clone(&is_over), Arc::clone(&value));
            tokio::spawn(async move {
                let mut counts = Counts::default();
                while !is_over.load(Ordering::Relaxed) {
                    if send(Put::new(client, &value)).await {
                        counts.done += 1;
                    } else {
                        counts.failed += 1;
                        sleep(PAUSE).await;
                    }
                }
                counts
            })
        };
        let clients: Vec<_> = (0..self.clients).map(spawn).collect();
        sleep(duration).await;
        is_over.store(true, Ordering::Relaxed);
        let mut counts = Counts::default();
        for client in clients {
            counts = counts.plus(client.await?);
        }
        Ok(counts)
    }

    /// Waits until all members have applied the counted commands, whole and in the same order. A
    /// command that has failed may have been applied too.
    async fn check<R: Future<Output = Result<Tally>>>(
        self,
        Counts { done, failed }: Counts,
        read: impl Fn(usize) -> R,
    ) -> Result<()> {
        if done == 0 {
            return Err(format!("no command has succeeded, and {failed} have failed").into());
        }
        let began = Instant::now();
        loop {
            let tallies = [read(0).await?, read(1).await?, read(2).await?];
            let [first, ..] = tallies;
            if tallies == [first; 3]
                && (done..=done + failed).contains(&first.commands)
                && first.bytes == first.commands * self.bytes as u64
            {
                return Ok(());
            }
            if began.elapsed() > CATCH_UP {
                let counted = format!("{done} commands have succeeded and {failed} have failed");
                return Err(format!("{counted}, but the members have {tallies:?}").into());
            }
            sleep(PAUSE).await;
        }
    }
}

impl Counts {
    const fn plus(self, other: Self) -> Self {
        Self { done: self.done + other.done, failed: self.failed + other.failed }
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} {}", self.rate, self.failed)
    }
}

impl FromStr for Outcome {
    type Err = Box<dyn std::error::Error + Send + Sync>;

    fn from_str(text: &str) -> Result<Self> {
        let (rate, failed) = text.trim().split_once(' ').ok_or("it has printed no rate")?;
        Ok(Self { rate: rate.parse()?, failed: failed.parse()? })
    }
}

const PAUSE: Duration = Duration::from_millis(10);
const CATCH_UP: Duration = Duration::from_secs(20);
