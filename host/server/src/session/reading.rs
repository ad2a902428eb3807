//! Queries, and their retry pace.

use std::time::Duration;

use coracle::{Index, Outcome, Ticks};
use log::warn;
use serde::Serialize;

use super::Session;
use super::survey::Surveys;
use crate::failure::{
    Failure, ended, epoch_ended, is_not_understood, not_started, not_understood, unknown_answer,
};
use crate::limits::{DATAGRAM_BYTES, SHORT_BYTES};
use crate::platform::ticks;
use crate::transfer::LongClient;

impl Session {
    /// Runs a linearizable query. `take` extracts the result from the answer's postcard bytes.
    ///
    /// # Errors
    /// If no node could answer. A read never has an effect.
    pub fn query<T>(
        &mut self,
        query: &impl Serialize,
        take: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<T, Failure> {
        self.ask(query, take)?.ok_or_else(not_understood)
    }

    /// Like [`query`](Self::query), but returns `None` if the node does not understand the query.
    ///
    /// # Errors
    /// As [`Session::query`].
    pub(crate) fn ask<T>(
        &mut self,
        query: &impl Serialize,
        take: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, Failure> {
        let bytes = crate::encoding::encode(query)
            .map_err(|error| Failure::refused(format!("the query cannot be sent: {error}")))?;
        self.check_store(self.limits.read)?;
        self.swap_reader();
        let answer = self.read(&bytes, take);
        self.swap_reader();
        answer
    }

    /// The last entry that was applied when the latest answered query ran; zero before the first.
    ///
    /// A [`status`](Self::status) cannot replace it: that may come from a witness, which forwards
    /// queries but has no log.
    pub(crate) const fn read_index(&self) -> Index {
        self.read_index
    }

    /// Sets the range of delays before a query is sent again; by default 20 to 200 ms. Longer ones
    /// suit queries that a member [holds](crate::Server::waiting). Commands are unaffected.
    ///
    /// If the first server is a known witness, queries start at a member with data instead.
    pub(crate) fn pace(&mut self, shortest: Duration, longest: Duration) {
        let shortest = ticks(shortest).max(Ticks(1));
        let longest = ticks(longest).max(shortest);
        match self.link.client(self.client.servers(), (shortest, longest)) {
            // Members hold a query for about two repetitions.
            Ok(reader) => {
                (self.reader, self.held) = (
                    Some(LongClient::new(reader)),
                    Duration::from_micros(longest.0).saturating_mul(2),
                );
                self.skip_witness();
            }
            Err(error) => warn!("queries keep their pace: {error}"),
        }
    }

    /// Pads queries only for answers of up to 16 bytes, or as usual again. Longer answers then fail.
    pub(crate) const fn expect_brief_answers(&mut self, is_brief: bool) {
        self.is_brief = is_brief;
    }

    /// Swaps the client for queries in or out.
    const fn swap_reader(&mut self) {
        if let Some(reader) = &mut self.reader {
            std::mem::swap(reader, &mut self.client);
        }
    }

    fn read<T>(
        &mut self,
        query: &[u8],
        take: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, Failure> {
        loop {
            self.client.query(query).map_err(not_started)?;
            if self.is_brief {
                self.client.expect_brief_answer();
            }
            let surveys = Surveys::new(self.now(), self.limits.read, self.held);
            let mut is_too_long = None;
            let answer = self.drive(self.limits.read, surveys, |outcome| {
                if let Outcome::AnswerTooLong { bytes } = outcome {
                    // A board reports the size of its buffer.
                    is_too_long =
                        Some(bytes.saturating_sub(usize::from(DATAGRAM_BYTES)).max(SHORT_BYTES));
                }
                answered(outcome, &take)
            });
            self.refused_length = self.refused_length.or(is_too_long);
            let answer = match answer.map_err(Failure::without_effect)? {
                Answered::With(index, answer) => {
                    self.read_index = index;
                    answer
                }
                Answered::NotUnderstood => return Ok(None),
                Answered::SessionGone => continue,
                Answered::EpochEnded => {
                    // The change of epoch is reported only once.
                    (self.query_epoch, self.epoch) = (Some(self.heard_in), Some(self.heard_in));
                    return Err(new_epoch_failure());
                }
            };
            // Earlier answers came from an epoch that has ended.
            return match self.query_epoch.replace(self.heard_in) {
                Some(before) if before != self.heard_in => Err(new_epoch_failure()),
                Some(_) | None => Ok(Some(answer)),
            };
        }
    }
}

/// The outcome of a query.
enum Answered<T> {
    With(Index, T),
    /// The node does not know this query.
    NotUnderstood,
    /// The session has expired; the query can be repeated without it.
    SessionGone,
    /// The session's epoch has ended.
    EpochEnded,
}

fn answered<T>(
    outcome: Outcome<'_>,
    take: impl Fn(&[u8]) -> Option<T>,
) -> Result<Answered<T>, Failure> {
    match outcome {
        Outcome::Answered { index, answer } => match take(answer) {
            Some(answer) => Ok(Answered::With(index, answer)),
            None => Err(unknown_answer()),
        },
        Outcome::SessionExpired => Ok(Answered::SessionGone),
        Outcome::EpochEnded => Ok(Answered::EpochEnded),
        other if is_not_understood(&other) => Ok(Answered::NotUnderstood),
        other => Err(ended(&other)),
    }
}

/// The failure of the first query in a new epoch.
fn new_epoch_failure() -> Failure {
    Failure::Refused(epoch_ended("; ask again for the present value"))
}
