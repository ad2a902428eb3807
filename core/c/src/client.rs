//! The client's functions. `include/coracle.h` documents their behaviour and requirements.

use core::ffi::{c_int, c_void};

use coracle::internal::ClientInternals;
use coracle::{
    Checksum, Client, ClientEvent, ClientSetupError, ClusterId, Fate, Outcome, Server, StartError,
    Ticks,
};
use heapless::Vec;

use crate::capacities::{
    ANSWER_BYTES, BUILD, COMMAND_BYTES, DATAGRAM_BYTES, MEMBERS, RESPONSE_BYTES,
};
use crate::errors::{Code, Error, ExtendedError, code};
use crate::event::{self, Event, Kind};
use crate::guarded::Guarded;
use crate::keys::KeyData;
use crate::options::{Options, Random, RandomCall};
use crate::sealing::Sealing;
use crate::sized::{self, Shared, read_struct, write_struct};
use crate::values::{Command, Origin};

/// `coracle_client`.
#[repr(transparent)]
pub struct ClientMemory(Memory);

type Memory = Guarded<(Asker, Sealing), 0x636c_6e74>;

struct Asker {
    client: Client<Origin, Checksum, Random, MEMBERS, BYTES>,
    /// Whether the bytes are passed as they are, without the length prefix of C members.
    is_raw: bool,
    datagram: usize,
    /// What the last event's address points to.
    address: Origin,
}

/// `coracle_client_options`. The header documents the fields.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
#[allow(missing_docs, reason = "the header documents them")]
pub struct ClientOptions {
    pub size: usize,
    pub build: usize,
    pub cluster: u64,
    pub heartbeat: u64,
    pub repeat_after: u64,
    pub datagram: u32,
    pub is_raw: u32,
    pub servers: *const c_void,
    pub server_size: usize,
    pub servers_count: usize,
    pub random: Option<RandomCall>,
    pub random_context: *mut c_void,
}

// SAFETY: numbers, pointers and optional functions may all be zero.
unsafe impl Shared for ClientOptions {
    const FIRST_SIZE: usize = size_of::<Self>();
}

/// Writes the default options.
///
/// # Safety
/// `options` must point to `size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn coracle_client_options_fill(
    options: *mut ClientOptions,
    size: usize,
    build: usize,
) {
    let Options { cluster, heartbeat, datagram, .. } = Options::new(size, build);
    let usual = ClientOptions {
        size,
        build,
        cluster,
        heartbeat,
        repeat_after: 20,
        datagram,
        ..Shared::ZERO
    };
    // SAFETY: as for this function. An undersized struct is left unchanged, and refused later.
    let _refused = unsafe { write_struct(&usual, options, size) };
}

/// Starts a client.
///
/// # Safety
/// `client` must point to `size` bytes that nothing else uses while the client lives. The options
/// must be as the header describes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn coracle_client_start(
    client: *mut c_void,
    size: usize,
    options: *const ClientOptions,
) -> c_int {
    // SAFETY: as for this function.
    code(unsafe { Memory::start(client, size, || read_struct(options)?.client()) })
}

/// Like `coracle_seal`, for a client.
///
/// # Safety
/// As for [`coracle_seal`](crate::calls::coracle_seal).
#[unsafe(no_mangle)]
pub unsafe extern "C" fn coracle_client_seal(
    envelope: *mut c_void,
    size: usize,
    client: *mut ClientMemory,
    keys: *const KeyData,
    count: usize,
) -> c_int {
    // SAFETY: as for this function.
    let set = unsafe {
        Memory::enter(client.cast(), |(_, sealing)| {
            Ok(sealing.set_keys(envelope, size, keys, count))
        })
    };
    set.map_or_else(Error::code, code)
}

/// Sets the current time.
///
/// # Safety
/// `client` must be null or a client's memory, and no other thread may use it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn coracle_client_tell_time(client: *mut ClientMemory, now: u64) -> c_int {
    let act = |(asker, sealing): &mut (Asker, Sealing)| {
        asker.client.tell_time(Ticks(now));
        sealing.tell_time(Ticks(now));
        Ok(())
    };
    // SAFETY: as for this function.
    code(unsafe { Memory::enter(client.cast(), act) })
}

/// The time until the next timer.
///
/// # Safety
/// As for [`coracle_client_tell_time`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn coracle_client_next_timeout(client: *mut ClientMemory) -> u64 {
    // SAFETY: as for this function.
    let timeout = unsafe { Memory::enter(client.cast(), |(it, _)| Ok(it.client.next_timeout())) };
    timeout.ok().flatten().unwrap_or(Ticks::NEVER).0
}

/// Handles a datagram.
///
/// # Safety
/// As for [`coracle_client_tell_time`]. Each pointer must be valid for its length.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn coracle_client_receive(
    client: *mut ClientMemory,
    from: *const c_void,
    from_length: usize,
    datagram: *const c_void,
    length: usize,
) -> c_int {
    let act = |(asker, sealing): &mut (Asker, Sealing)| {
        // SAFETY: as for this function.
        let (from, datagram) =
            unsafe { (sized::bytes(from, from_length)?, sized::bytes(datagram, length)?) };
        let from = Origin::new(from).ok_or(Error::Argument)?;
        sealing
            .receive(from, datagram, |text| asker.client.step(from, text).or(Err(Error::Dropped)))
    };
    // SAFETY: as for this function.
    code(unsafe { Memory::enter(client.cast(), act) })
}

/// Writes the next event and returns 1, or returns 0 if there is none.
///
/// # Safety
/// As for [`coracle_client_receive`]. `event` must point to `event_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn coracle_client_poll_into(
    client: *mut ClientMemory,
    buffer: *mut c_void,
    size: usize,
    event: *mut Event,
    event_size: usize,
) -> c_int {
    // SAFETY: as for this function. Events point into the buffer and the client.
    unsafe {
        event::poll_into(buffer, size, event, event_size, |buffer| {
            Memory::enter(client.cast(), |(asker, sealing)| sealing.poll(|| asker.poll(buffer)))
        })
    }
}

/// Starts a command, which takes effect once.
///
/// # Safety
/// As for [`coracle_client_receive`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn coracle_client_command(
    client: *mut ClientMemory,
    command: *const c_void,
    length: usize,
) -> c_int {
    let act = |(Asker { client, is_raw, .. }, _): &mut (Asker, Sealing)| {
        // SAFETY: as for this function.
        let command = unsafe { sized::bytes(command, length) }?;
        client.command_with(|into| encode(command, *is_raw, into)).map_err(not_started)
    };
    // SAFETY: as for this function.
    code(unsafe { Memory::enter(client.cast(), act) })
}

/// Starts a linearizable query.
///
/// # Safety
/// As for [`coracle_client_receive`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn coracle_client_query(
    client: *mut ClientMemory,
    query: *const c_void,
    length: usize,
) -> c_int {
    let act = |(Asker { client, is_raw, .. }, _): &mut (Asker, Sealing)| {
        // SAFETY: as for this function.
        let query = unsafe { sized::bytes(query, length) }?;
        client.query_with(|into| encode(query, *is_raw, into)).map_err(not_started)
    };
    // SAFETY: as for this function.
    code(unsafe { Memory::enter(client.cast(), act) })
}

/// Cancels the operation. Returns 1 if a command may have taken effect or still may, or else 0.
///
/// # Safety
/// As for [`coracle_client_tell_time`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn coracle_client_cancel(client: *mut ClientMemory) -> c_int {
    // SAFETY: as for this function.
    let fate = unsafe { Memory::enter(client.cast(), |(asker, _)| Ok(asker.client.cancel())) };
    fate.map_or_else(Error::code, |fate| (fate == Fate::Unknown).into())
}

impl ClientOptions {
    /// # Safety
    /// `servers` must be valid for the stated size and count.
    unsafe fn client(&self) -> Result<(Asker, Sealing), Code> {
        if self.build != BUILD {
            return Err(Error::OtherHeader.into());
        }
        if self.heartbeat == 0 {
            return Err(Error::Heartbeat.into());
        }
        let random = Random::new(self.random, self.random_context)?;
        let datagram = usize::try_from(self.datagram).ok().filter(|it| *it <= DATAGRAM_BYTES);
        let datagram = datagram.ok_or(Error::Datagram)?;
        let mut options =
            coracle::ClientOptions::new(ClusterId(self.cluster), Ticks(self.repeat_after));
        options.datagram = u16::try_from(datagram).or(Err(Error::Datagram))?;
        let length = self.server_size.checked_mul(self.servers_count).ok_or(Error::Argument)?;
        // SAFETY: as for this function.
        let addresses = unsafe { sized::bytes(self.servers, length) }?;
        let mut servers = Vec::<_, MEMBERS>::new();
        for address in addresses.chunks(self.server_size.max(1)) {
            let server = Server::new(Origin::new(address).ok_or(ExtendedError::Servers)?);
            servers.push(server).or(Err(ExtendedError::Servers))?;
        }
        let client =
            Client::new(options, &servers, random, Checksum).map_err(|error| match error {
                ClientSetupError::Retry => Code::from(Error::Setup),
                ClientSetupError::DatagramTooSmall { .. } => Error::Datagram.into(),
                _ => ExtendedError::Servers.into(),
            })?;
        let asker = Asker { client, is_raw: self.is_raw != 0, datagram, address: Origin::EMPTY };
        Ok((asker, Sealing::new(None, Ticks(self.heartbeat), random)))
    }
}

impl Asker {
    fn poll(&mut self, buffer: &mut [u8]) -> Result<Option<Event>, Error> {
        if buffer.len() < self.datagram {
            return Err(Error::Buffer);
        }
        Ok(self.client.poll(buffer).map(|event| match event {
            ClientEvent::Send { to, datagram } => {
                self.address = to;
                Event::send(None, self.address.as_bytes(), datagram)
            }
            ClientEvent::Finished { outcome, .. } => match self.done(&outcome) {
                Ok(event) => event,
                Err(Code(error)) => Event { error, ..Event::new(Kind::Failed) },
            },
        }))
    }

    fn done(&self, outcome: &Outcome<'_>) -> Result<Event, Code> {
        let (term, index, mut data) = match *outcome {
            Outcome::Applied { entry, response } => (entry.term.0, entry.index.0, response),
            Outcome::Answered { index, answer } => (0, index.0, answer),
            Outcome::Refused { fate: Fate::NothingHappened, .. } => {
                return Err(ExtendedError::Refused.into());
            }
            Outcome::AnswerTooLong { .. } => return Err(ExtendedError::Answer.into()),
            _ => return Err(Error::NotKnown.into()),
        };
        if !self.is_raw {
            let taken = postcard::take_from_bytes::<&[u8]>(data).ok().filter(|it| it.1.is_empty());
            (data, _) = taken.ok_or(ExtendedError::Answer)?;
        }
        Ok(Event { term, index, ..Event::new(Kind::Done) }.with(data))
    }
}

/// Writes a command or query, and returns its length if it fits.
fn encode(bytes: &[u8], is_raw: bool, into: &mut [u8]) -> Option<usize> {
    if is_raw {
        into.get_mut(..bytes.len())?.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
        return Some(bytes.len());
    }
    postcard::to_slice(&Command(bytes), into).ok().map(|written| written.len())
}

const fn not_started(error: StartError) -> Error {
    match error {
        StartError::Busy => Error::Busy,
        StartError::TooLarge { .. } => Error::TooLarge,
        _ => Error::Stopped,
    }
}

/// The client's buffer holds a request, and then its answer with a length prefix.
const BYTES: usize = larger(COMMAND_BYTES, larger(ANSWER_BYTES, RESPONSE_BYTES) + 3);

const fn larger(one: usize, other: usize) -> usize {
    if one > other { one } else { other }
}
