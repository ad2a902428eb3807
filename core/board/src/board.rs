//! Runs the console's commands, and starts the witness from what is stored.

use core::fmt::{self, Write};
use core::net::SocketAddrV4;
use core::ops::Range;

use coracle::{Epoch, NodeId, Ticks};
use embedded_storage::nor_flash::NorFlash;
use rand_core::{Rng, SeedableRng};

use crate::command::{self, Command, HELP};
use crate::line::Line;
use crate::settings::Settings;
use crate::silence::Remedy;
use crate::status::{self, Link, Network, field, optional};
use crate::storage::{Chip, Fault, Rating, Storage, Vote};
use crate::voter::Voter;

/// A witness that is configured over a serial port. A tick is a millisecond.
///
/// In a loop: set the time and the network's state, pass in serial input and datagrams,
/// [`flush`](Self::flush), apply any change of the [`settings`](Self::settings) to the network, and
/// carry out any [`remedy`](Self::remedy).
pub struct Board<'c, F, R> {
    storage: Storage<'c, F>,
    random: R,
    has_wifi: bool,
    rating: Option<Rating>,
    network: Network,
    now: Ticks,
    line: Line,
    saved: Option<Settings>,
    /// The settings with the unsaved changes.
    draft: Settings,
    voter: Option<Voter<'c, F, R>>,
    fault: Option<Fault>,
    /// When to start the witness, after a fault or a change of timing.
    start_at: Ticks,
}

impl<'c, F: NorFlash, R: Rng + SeedableRng> Board<'c, F, R> {
    /// Starts from these flash pages, of which there must be at least four. `random` must be a
    /// cryptographic generator with a fresh seed.
    pub fn new(
        chip: Chip<'c, F>,
        pages: Range<u32>,
        random: R,
        has_wifi: bool,
        now: Ticks,
    ) -> Self {
        let mut board = Self {
            storage: Storage::new(chip, pages),
            random,
            has_wifi,
            rating: None,
            network: Network::default(),
            now,
            line: Line::default(),
            saved: None,
            draft: Settings::default(),
            voter: None,
            fault: None,
            start_at: Ticks::NEVER,
        };
        board.start();
        board.discard();
        board
    }

    /// Sets the current time.
    pub fn tell_time(&mut self, now: Ticks) {
        self.now = now;
        if now >= self.start_at {
            self.start();
        }
        if let Some(voter) = &mut self.voter {
            voter.tell_time(now);
        }
    }

    /// Sets the network's state, which `status` and the LED show.
    pub const fn tell_network(&mut self, network: Network) {
        self.network = network;
    }

    /// Sets the flash's rating. `status` then shows the erase time and the wear.
    pub const fn tell_rating(&mut self, rating: Rating) {
        self.rating = Some(rating);
    }

    /// What to do because the board has heard nothing for long; see [`Silence`](crate::Silence). A
    /// reset causes no wear, since a board erases nothing until it hears a server.
    pub fn remedy(&mut self) -> Option<Remedy> {
        self.voter.as_mut()?.silence.poll(self.now)
    }

    /// Handles a byte from the serial port. Nothing is echoed.
    ///
    /// # Errors
    /// If `out` fails. The command has still taken effect.
    pub fn input(&mut self, byte: u8, out: &mut dyn Write) -> fmt::Result {
        let Some(line) = self.line.push(byte) else { return Ok(()) };
        let Some(text) = line.command() else { return Ok(()) };
        let parsed = text.and_then(|text| command::parse(text, &mut self.draft, self.has_wifi));
        let done = match parsed {
            Err(why) => Err(why),
            Ok(Command::Save) => self.save(),
            Ok(Command::Erase) => self.erase(),
            Ok(Command::Edited) => Ok(()),
            Ok(Command::Discard) => {
                self.discard();
                Ok(())
            }
            Ok(Command::Hello(number)) => Ok(field(out, "hello", &number)?),
            Ok(Command::Status) => Ok(self.status(out)?),
            Ok(Command::Help) => Ok(HELP.lines().try_for_each(|it| write!(out, "# - {it}\r\n"))?),
        };
        match done {
            Ok(()) => out.write_str("# ok\r\n"),
            Err(why) => field(out, "error", &why),
        }
    }

    /// Handles a datagram, which is opened in place. `send` gets the answer to a handshake.
    pub fn receive(
        &mut self,
        from: SocketAddrV4,
        datagram: &mut [u8],
        send: &mut dyn FnMut(SocketAddrV4, &[u8]),
    ) {
        if let Some(voter) = &mut self.voter {
            voter.receive(from, datagram, send);
        }
    }

    /// Stores the vote if it has changed, and then passes the pending datagrams to `send`.
    pub fn flush(&mut self, send: &mut dyn FnMut(SocketAddrV4, &[u8])) {
        if let (Some(voter), Some(settings)) = (&mut self.voter, &self.saved)
            && let Err(fault) = voter.flush(settings, &mut self.random, send)
        {
            self.fail(fault);
        }
    }

    /// The ticks until the next timer, which may be the LED's.
    #[must_use]
    pub fn next_timeout(&self) -> Ticks {
        let blink = Ticks(FAST_BLINK - self.now.0 % FAST_BLINK);
        let due = self.voter.as_ref().and_then(|voter| voter.witness.next_timeout());
        due.map_or(blink, |due| due.min(blink))
    }

    /// The saved settings.
    #[must_use]
    pub const fn settings(&self) -> Option<&Settings> {
        self.saved.as_ref()
    }

    /// Whether the LED is on now. It is steady while the board hears a leader, blinks slowly while
    /// it hears none, and blinks fast without settings, a network or working flash.
    #[must_use]
    pub fn is_lit(&self) -> bool {
        let is_online = self.network.link == Link::Up && self.network.ip.is_some();
        let blink = if self.voter.is_some() && is_online { SLOW_BLINK } else { FAST_BLINK };
        self.leader().is_some() || (self.now.0 / blink).is_multiple_of(2)
    }

    fn leader(&self) -> Option<NodeId> {
        self.voter.as_ref()?.witness.leader()
    }

    fn is_member(&self) -> bool {
        self.voter.as_ref().is_some_and(|voter| voter.witness.epoch() != Epoch(0))
    }

    /// Reads the settings and the vote, as after a reset.
    fn start(&mut self) {
        (self.voter, self.fault, self.start_at) = (None, None, Ticks::NEVER);
        if let Err(fault) = self.try_start() {
            self.fail(fault);
        }
    }

    fn try_start(&mut self) -> Result<(), Fault> {
        self.saved = None;
        self.saved = self.storage.load()?;
        if let Some(settings) = &self.saved {
            let vote = self.storage.open_vote()?;
            self.voter = Some(Voter::start(settings, vote, &mut self.random, self.now)?);
        }
        Ok(())
    }

    /// Stops voting. The console keeps working, so that the operator can see why.
    fn fail(&mut self, fault: Fault) {
        (self.voter, self.fault, self.start_at) = (None, Some(fault), self.now.plus(RETRY));
    }

    fn discard(&mut self) {
        self.draft = self.saved.clone().unwrap_or_default();
    }

    fn save(&mut self) -> Result<(), &'static str> {
        self.fault.map_or(Ok(()), |fault| Err(fault.text()))?;
        self.draft.check(self.has_wifi)?;
        if let Some(saved) = &self.saved {
            if *saved == self.draft {
                return Ok(());
            }
            if saved.id != self.draft.id && (self.is_member() || self.voter.is_none()) {
                return Err("the board is a member under its current id: erase it first");
            }
        }
        if let Err(fault) = self.storage.save(&self.draft).and_then(|()| self.apply()) {
            self.fail(fault);
        }
        self.fault.map_or(Ok(()), |fault| Err(fault.text()))
    }

    /// Switches to the settings that were just stored.
    fn apply(&mut self) -> Result<(), Fault> {
        let Some(old) = self.saved.replace(self.draft.clone()) else {
            self.start();
            return Ok(());
        };
        let (new, is_member) = (&self.draft, self.is_member());
        if is_member && new.timing != old.timing {
            // A leader may hold a lease that relies on the old timing.
            let old = old.timeouts();
            self.voter = None;
            self.start_at = self.now.plus(old.election_min.max(old.heartbeat.times(3)));
        } else if let Some(voter) = &mut self.voter {
            if *new == (Settings { keys: new.keys.clone(), ..old }) {
                return voter.replace_keys(&new.keys);
            }
            self.start();
        }
        Ok(())
    }

    fn erase(&mut self) -> Result<(), &'static str> {
        let erased = self.storage.erase();
        self.start();
        self.discard();
        erased.map_err(Fault::text)
    }

    fn status(&self, out: &mut dyn Write) -> fmt::Result {
        let state = match (self.fault, &self.saved, &self.voter) {
            (Some(_), ..) => "stopped",
            (None, None, _) => "not set up",
            (None, Some(_), None) => "restarting",
            (None, Some(_), Some(_)) if self.is_member() => "member",
            (None, Some(_), Some(_)) => "waiting",
        };
        field(out, "firmware", &concat!("coracle witness ", env!("CARGO_PKG_VERSION")))?;
        field(out, "state", &state)?;
        if let Some(fault) = self.fault {
            field(out, "fault", &fault.text())?;
        }
        let hard = self.voter.as_ref().map(|voter| voter.witness.hard_state());
        optional(out, "leader", self.leader().map(|id| id.0))?;
        optional(out, "term", hard.map(|hard| hard.term.0))?;
        optional(out, "incarnation", hard.map(|hard| hard.incarnation.0))?;
        if let Some(rating) = self.rating {
            let wear = self.voter.as_ref().map(|voter| voter.wear(rating));
            field(out, "erase-ms", &rating.erase_milliseconds)?;
            field(out, "page-writes", &Vote::<F>::records_per_page())?;
            optional(out, "erases", wear.map(|(erases, _)| erases))?;
            field(out, "rated-erases", &rating.erases)?;
            optional(out, "days-left", wear.and_then(|(_, days)| days))?;
        }
        status::network(out, &self.network)?;
        let saved = self.saved.clone().unwrap_or_default();
        status::settings(out, &saved, self.has_wifi)?;
        field(out, "unsaved", &status::yes_or_no(self.draft != saved))
    }
}

/// Half of the LED's period, in milliseconds.
const FAST_BLINK: u64 = 100;
const SLOW_BLINK: u64 = 1000;
/// The pause before the flash is read again after a fault.
const RETRY: Ticks = Ticks(60_000);
