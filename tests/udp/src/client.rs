//! A client whose operations each have a time limit.

mod keys;

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use coracle::{
    Admin, AdminAnswer, Change, Checksum, ClientEvent, ClientOptions, ClusterId, ENVELOPE_BYTES,
    Fate, Index, Members, NodeId, Outcome, Part, Server, Status, Ticks,
};
use coracle_machines::{Answer, Command, Integer, Key, Query, Response};
use coracle_server::Keyring;
use coracle_server::internal::{Addressee, ClientSealing, Endpoint};
use num_bigint::{BigInt, Sign};
use rand_core::SeedableRng;
use rand_xoshiro::Xoshiro256PlusPlus;

/// A session with one or more nodes. With a single node, that node answers all reads.
pub struct Client {
    client: Box<Inner>,
    socket: UdpSocket,
    started: Instant,
    clock: Ticks,
    /// Its sealing state, if it has keys.
    sealing: Option<Box<ClientSealing>>,
    outgoing: Box<[u8]>,
    incoming: Box<[u8]>,
}

type Inner = coracle::Client<SocketAddr, Checksum, Xoshiro256PlusPlus, MAX_SERVERS, DATAGRAM>;

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// It has no effect, and never will.
    NothingHappened,
    /// It may have taken effect, or still may.
    Unknown,
}

impl Client {
    /// A client on this socket. Nothing is sent yet.
    ///
    /// # Errors
    /// If there are no servers, or too many.
    pub fn new(socket: UdpSocket, servers: &[SocketAddr], seed: u64) -> io::Result<Self> {
        let options = ClientOptions {
            cluster: CLUSTER,
            retry_min: Ticks(20_000),
            retry_max: Ticks(100_000),
            datagram: u16::try_from(DATAGRAM).unwrap_or(u16::MAX),
        };
        let server = |address: &SocketAddr| Server { address: *address, id: None };
        let servers: Vec<Server<SocketAddr>> = servers.iter().map(server).collect();
        let random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let client = coracle::Client::new(options, &servers, random, Checksum);
        let client = client.map_err(|error| io::Error::other(format!("no client: {error:?}")))?;
        Ok(Self {
            client: Box::new(client),
            socket,
            started: Instant::now(),
            clock: Ticks(0),
            sealing: None,
            outgoing: vec![0; DATAGRAM].into_boxed_slice(),
            incoming: vec![0; DATAGRAM + ENVELOPE_BYTES].into_boxed_slice(),
        })
    }

    /// Like [`new`](Self::new), but seals datagrams.
    ///
    /// # Errors
    /// As [`new`](Self::new), and when the keys cannot be used together.
    pub fn sealed(
        socket: UdpSocket,
        servers: &[SocketAddr],
        seed: u64,
        keys: &Keyring,
    ) -> io::Result<Self> {
        let mut client = Self::new(socket, servers, seed)?;
        client.sealing = Some(Box::new(ClientSealing::new(keys, None, Ticks(0))?));
        Ok(client)
    }

    /// Adds to the replicated integer.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn add(&mut self, operand: &BigInt, limit: Duration) -> Result<(), Failure> {
        let (sign, magnitude) = operand.to_bytes_le();
        self.change(&Command::Add(Integer::new(sign == Sign::Minus, &magnitude)), limit)
    }

    /// Sets a key to a value.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn set(&mut self, key: &str, value: u64, limit: Duration) -> Result<(), Failure> {
        self.put(key.as_bytes(), &value.to_le_bytes(), limit)
    }

    /// Sets a key to a value, both arbitrary bytes.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn put(&mut self, key: &[u8], value: &[u8], limit: Duration) -> Result<(), Failure> {
        self.change(&Command::Set { key, value }, limit)
    }

    /// The integer, as the node that answers sees it.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`; a read never has an effect.
    pub fn integer(&mut self, limit: Duration) -> Result<BigInt, Failure> {
        self.query(&Query::Integer, limit, |answer| match answer {
            Answer::Integer { a, b, init } => Some(big(a) * big(init) + big(b)),
            Answer::Value(_) => None,
        })
    }

    /// The value of a key.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`; a read never has an effect.
    pub fn get(&mut self, key: &str, limit: Duration) -> Result<Option<u64>, Failure> {
        let key = Key::from_slice(key.as_bytes()).map_err(|_| Failure::NothingHappened)?;
        self.query(&Query::Get(key), limit, |answer| match answer {
            Answer::Value(None) => Some(None),
            Answer::Value(Some(value)) => Some(Some(u64::from_le_bytes(value.try_into().ok()?))),
            Answer::Integer { .. } => None,
        })
    }

    /// The status of the server with this index.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn status(&mut self, place: usize, limit: Duration) -> Result<Status, Failure> {
        self.client.status(Some(place)).map_err(|_| Failure::NothingHappened)?;
        self.finish(limit, |outcome| match outcome {
            Outcome::Status(status) => Some(status),
            _ => None,
        })
    }

    /// Changes the membership, and returns the new configuration's version.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn change_members(&mut self, change: Change, limit: Duration) -> Result<Index, Failure> {
        self.admin(Admin::Change(change), limit, |answer| match answer {
            AdminAnswer::Changed(version) => Some(version),
            _ => None,
        })
    }

    /// The version of the configuration.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn members_version(&mut self, limit: Duration) -> Result<Index, Failure> {
        self.admin(Admin::Members, limit, |answer| match answer {
            AdminAnswer::Members { version, is_committed: true, .. } => Some(version),
            _ => None,
        })
    }

    /// Each member's part in the committed configuration, by ascending id.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn parts(&mut self, limit: Duration) -> Result<Vec<Part>, Failure> {
        self.admin(Admin::Members, limit, |answer| match answer {
            AdminAnswer::Members { is_committed: true, members, .. } => {
                Some(Members::parse(members)?.iter().map(|member| member.part).collect())
            }
            _ => None,
        })
    }

    /// Requests a transfer of leadership to this node.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn transfer(&mut self, to: NodeId, limit: Duration) -> Result<(), Failure> {
        self.admin(Admin::Transfer(Some(to)), limit, |answer| {
            matches!(answer, AdminAnswer::Transferring(_)).then_some(())
        })
    }

    fn admin<T>(
        &mut self,
        admin: Admin,
        limit: Duration,
        take: impl FnOnce(AdminAnswer<'_>) -> Option<T>,
    ) -> Result<T, Failure> {
        self.client.admin(None, admin).map_err(|_| Failure::NothingHappened)?;
        self.finish(limit, |outcome| match outcome {
            Outcome::Admin(answer) => take(answer),
            _ => None,
        })
    }

    fn change(&mut self, command: &Command<'_>, limit: Duration) -> Result<(), Failure> {
        let mut buffer = [0; DATAGRAM];
        let bytes = postcard::to_slice(command, &mut buffer);
        let bytes = bytes.map_err(|_| Failure::NothingHappened)?;
        self.client.command(bytes).map_err(|_| Failure::NothingHappened)?;
        let response = self.finish(limit, |outcome| match outcome {
            Outcome::Applied { response, .. } => postcard::from_bytes::<Response>(response).ok(),
            _ => None,
        })?;
        match response {
            Response::Done => Ok(()),
            Response::Sum(_) | Response::Deleted(_) => Err(Failure::Unknown),
            Response::Refused(_) => Err(Failure::NothingHappened),
        }
    }

    fn query<T>(
        &mut self,
        query: &Query,
        limit: Duration,
        take: impl Fn(Answer<'_>) -> Option<T>,
    ) -> Result<T, Failure> {
        let mut buffer = [0; DATAGRAM];
        let bytes = postcard::to_slice(query, &mut buffer);
        let bytes = bytes.map_err(|_| Failure::NothingHappened)?;
        self.client.query(bytes).map_err(|_| Failure::NothingHappened)?;
        let answered = self.finish(limit, |outcome| match outcome {
            Outcome::Answered { answer, .. } => postcard::from_bytes(answer).ok().and_then(&take),
            _ => None,
        });
        answered.map_err(|_| Failure::NothingHappened)
    }

    fn finish<T>(
        &mut self,
        limit: Duration,
        take: impl FnOnce(Outcome<'_>) -> Option<T>,
    ) -> Result<T, Failure> {
        let deadline = Instant::now() + limit;
        loop {
            self.pass_time();
            match self.client.poll(&mut self.outgoing) {
                // Treat any send error as loss.
                Some(ClientEvent::Send { to, datagram }) => match &mut self.sealing {
                    None => drop(self.socket.send_to(datagram, to)),
                    Some(sealing) => {
                        let to = Addressee { id: None, at: to.into() };
                        sealing.send(to, datagram, self.clock, &mut transmit(&self.socket));
                    }
                },
                Some(ClientEvent::Finished { outcome, .. }) => {
                    let fate = fate_of(&outcome);
                    return take(outcome).ok_or(fate);
                }
                None => {
                    let left = deadline.saturating_duration_since(Instant::now());
                    if left.is_zero() {
                        return Err(match self.client.cancel() {
                            Fate::NothingHappened => Failure::NothingHappened,
                            Fate::Unknown => Failure::Unknown,
                        });
                    }
                    self.receive(left);
                }
            }
        }
    }

    fn pass_time(&mut self) {
        let micros = self.started.elapsed().as_micros();
        let now = Ticks(u64::try_from(micros).unwrap_or(u64::MAX));
        self.client.tick(now.since(self.clock));
        self.clock = now;
    }

    /// Waits for a datagram, but not past the client's next deadline nor longer than `longest`.
    fn receive(&mut self, longest: Duration) {
        let next = self.client.next_timeout().map(|ticks| Duration::from_micros(ticks.0));
        let wait = next.map_or(longest, |next| next.min(longest)).max(MIN_WAIT);
        self.socket.set_read_timeout(Some(wait)).expect("a time-out that is not zero");
        match self.socket.recv_from(&mut self.incoming) {
            Ok((length, from)) => {
                let datagram = &mut self.incoming[..length];
                let opened = self.sealing.as_mut().map_or(Ok(Some(length)), |sealing| {
                    sealing.open(from.into(), datagram, self.clock, &mut transmit(&self.socket))
                });
                if let Ok(Some(length)) = opened {
                    // The client counts dropped datagrams itself.
                    let _counted = self.client.step(from, &self.incoming[..length]);
                }
            }
            Err(error) => {
                let kinds = [
                    ErrorKind::WouldBlock,
                    ErrorKind::TimedOut,
                    ErrorKind::ConnectionRefused,
                    ErrorKind::ConnectionReset,
                ];
                assert!(kinds.contains(&error.kind()), "receiving: {error}");
            }
        }
    }
}

fn transmit(socket: &UdpSocket) -> impl FnMut(Endpoint, &[u8]) {
    |to, datagram| drop(socket.send_to(datagram, to.remote))
}

const fn fate_of(outcome: &Outcome<'_>) -> Failure {
    match outcome {
        Outcome::Refused { fate: Fate::NothingHappened, .. } => Failure::NothingHappened,
        _ => Failure::Unknown,
    }
}

fn big(integer: Integer<'_>) -> BigInt {
    let sign = if integer.is_negative() { Sign::Minus } else { Sign::Plus };
    BigInt::from_bytes_le(sign, integer.magnitude())
}

/// The cluster id that `coracle` uses.
const CLUSTER: ClusterId = ClusterId(u64::from_le_bytes(*b"coracle\0"));
const DATAGRAM: usize = 1200;
const MAX_SERVERS: usize = 8;
/// A timeout of zero is not allowed.
const MIN_WAIT: Duration = Duration::from_micros(1);
