//! How a session reads: with which patience, and what a node may not know.

use std::time::Duration;

use coracle::{Outcome, Ticks};
use log::warn;
use serde::Serialize;

use super::Session;
use super::inquiry::Inquiry;
use super::link::ticks;
use crate::failure::{FORMED_ANEW, Failure, ended, is_not_understood, not_started, not_understood};
use crate::limits::DATAGRAM_BYTES;

impl Session {
    /// Reads the newest state, and takes what is needed from the answer, which is given as its postcard
    /// bytes.
    ///
    /// # Errors
    /// When no node could answer; a read never has an effect.
    pub fn query<T>(
        &mut self,
        query: &impl Serialize,
        take: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<T, Failure> {
        self.ask(query, take)?.ok_or_else(not_understood)
    }

    /// The same for a query that earlier versions do not know: `None` if the node that was asked does not
    /// understand it.
    ///
    /// # Errors
    /// As [`Session::query`].
    pub fn ask<T>(
        &mut self,
        query: &impl Serialize,
        take: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, Failure> {
        let mut buffer = [0; DATAGRAM_BYTES as usize];
        let bytes = postcard::to_slice(query, &mut buffer)
            .map_err(|error| Failure::Refused(format!("the query cannot be sent: {error}")))?;
        self.turn_to_reader();
        let answer = self.read(bytes, take);
        self.turn_to_reader();
        answer
    }

    /// How long queries wait for an answer before they are sent again: 20 ms at first, and up to 200 ms. Longer
    /// spans are for those that a member [keeps](crate::Server::waiting) until there is something to tell.
    /// Commands stay as quick as they are.
    pub fn pace(&mut self, shortest: Duration, longest: Duration) {
        let shortest = ticks(shortest).max(Ticks(1));
        let longest = ticks(longest).max(shortest);
        match self.link.client(self.client.servers(), (shortest, longest)) {
            // Members hold a query for about two repetitions.
            Ok(reader) => {
                (self.reader, self.held) =
                    (Some(reader), Duration::from_micros(longest.0).saturating_mul(2))
            }
            Err(error) => warn!("queries keep their pace: {error}"),
        }
    }

    /// Puts the client that has the pace of queries in the place of the other one, or back.
    const fn turn_to_reader(&mut self) {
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
            let inquiry = Inquiry::new(self.now(), self.limits.read, self.held);
            let answer = self.drive(self.limits.read, inquiry, |outcome| answered(outcome, &take));
            let answer = match answer.map_err(Failure::without_effect)? {
                Answered::With(answer) => answer,
                Answered::NotUnderstood => return Ok(None),
                Answered::SessionGone => continue,
                Answered::WorldEnded => {
                    // The next one is of the new world, and need not be told.
                    (self.world, self.epoch) = (Some(self.heard_in), Some(self.heard_in));
                    return Err(anew());
                }
            };
            // What was asked before was answered by a world that is gone.
            return match self.world.replace(self.heard_in) {
                Some(before) if before != self.heard_in => Err(anew()),
                Some(_) | None => Ok(Some(answer)),
            };
        }
    }
}

/// What became of a query.
enum Answered<T> {
    With(T),
    /// By a node that does not know such queries.
    NotUnderstood,
    /// Another query goes without it.
    SessionGone,
    /// The session was of a world that is gone.
    WorldEnded,
}

fn answered<T>(
    outcome: Outcome<'_>,
    take: impl Fn(&[u8]) -> Option<T>,
) -> Result<Answered<T>, Failure> {
    match outcome {
        Outcome::Answered { answer, .. } => match take(answer) {
            Some(answer) => Ok(Answered::With(answer)),
            None => Err(Failure::Refused("the answer is not understood".to_owned())),
        },
        Outcome::SessionExpired => Ok(Answered::SessionGone),
        Outcome::EpochEnded => Ok(Answered::WorldEnded),
        other if is_not_understood(&other) => Ok(Answered::NotUnderstood),
        other => Err(ended(&other)),
    }
}

/// What a query is told when the answers to those before it are of a world that is gone.
fn anew() -> Failure {
    Failure::Refused(format!("{FORMED_ANEW}; ask again for the present value"))
}
