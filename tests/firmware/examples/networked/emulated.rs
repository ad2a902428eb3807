//! Stand-ins for an emulated board: its settings are the emulator's arguments, its flash is a file,
//! and its random numbers come from the host.

use core::{ffi::CStr, fmt::Debug, net::SocketAddrV4, str::FromStr};

use coracle::{Key, NodeId};
use embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashError, NorFlashErrorKind, ReadNorFlash,
};
use heapless::Vec;
use semihosting::{
    eprintln,
    experimental::{env, random::fill_bytes},
    fs::File,
    io::{Read, Seek, SeekFrom, Write},
    process::exit,
};

/// A board's settings: `3 127.0.0.1:9003 FLASH KEY 1=10.0.2.2:9001 2=10.0.2.2:9002`. The key is
/// `plain`, or as in a file from `coracle key`.
pub struct Settings {
    /// The id of its member.
    pub id: NodeId,
    /// The address at which the others reach it.
    pub address: SocketAddrV4,
    /// The other members, and their addresses.
    pub peers: Vec<(NodeId, SocketAddrV4), 4>,
    /// Its flash.
    pub flash: Chip,
    /// The key of its cluster.
    pub key: Key,
}

impl Settings {
    /// Reads the settings; `None` if they are invalid.
    pub fn read() -> Option<Self> {
        let words = env::args::<512>().ok()?;
        let mut words = (&words).map_while(Result::ok);
        let (id, address) = (NodeId(parse(words.next())?), parse(words.next())?);
        let (flash, key) = (Chip::open(words.next()?)?, read_key(words.next()?)?);
        let peer = |word: &str| {
            let (id, address) = word.split_once('=')?;
            Some((NodeId(parse(Some(id))?), parse(Some(address))?))
        };
        Some(Self { id, address, peers: words.map(peer).collect::<Option<_>>()?, flash, key })
    }
}

fn parse<T: FromStr>(word: Option<&str>) -> Option<T> {
    word?.parse().ok()
}

fn read_key(word: &str) -> Option<Key> {
    if word == "plain" {
        return Some(Key::Plain);
    }
    let mut secret = [0; 32];
    for (number, byte) in secret.iter_mut().enumerate() {
        *byte = u8::from_str_radix(word.get(2 * number..2 * number + 2)?, 16).ok()?;
    }
    Some(Key::Member(secret))
}

/// A number that differs from start to start, and from board to board.
pub fn seed() -> u64 {
    u64::from_le_bytes(random())
}

/// Bytes that differ in the same way.
pub fn random<const BYTES: usize>() -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    if fill_bytes(&mut bytes).is_err() {
        end("there are no random numbers");
    }
    bytes
}

/// Prints the reason and exits the emulator. On a board, a watchdog would restart it.
pub fn end(why: impl Debug) -> ! {
    eprintln!("the board has stopped: {why:?}");
    exit(1)
}

#[panic_handler]
fn panic(info: &core::panic::PanicInfo<'_>) -> ! {
    end(info.location())
}

/// For example, a stack overflow.
#[cortex_m_rt::exception]
unsafe fn HardFault(frame: &cortex_m_rt::ExceptionFrame) -> ! {
    end(frame.pc())
}

/// NOR flash in a file, which is as long as the flash and holds 0xff where nothing was written.
#[derive(Debug)]
pub struct Chip {
    file: File,
    bytes: usize,
}

/// The file could not be read or written.
#[derive(Debug)]
pub struct Lost;

impl Chip {
    fn open(path: &str) -> Option<Self> {
        let mut name = Vec::<u8, 256>::new();
        name.extend_from_slice(path.as_bytes()).ok()?;
        name.push(0).ok()?;
        let name = CStr::from_bytes_with_nul(&name).ok()?;
        let file = File::options().read(true).write(true).open(name).ok()?;
        let bytes = file.metadata().ok()?.len().try_into().ok()?;
        Some(Self { file, bytes })
    }

    fn at(&mut self, offset: u32) -> Result<&mut File, Lost> {
        self.file.seek(SeekFrom::Start(offset.into())).map_err(|_| Lost)?;
        Ok(&mut self.file)
    }
}

impl NorFlashError for Lost {
    fn kind(&self) -> NorFlashErrorKind {
        NorFlashErrorKind::Other
    }
}

impl ErrorType for Chip {
    type Error = Lost;
}

impl ReadNorFlash for Chip {
    const READ_SIZE: usize = 1;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), Lost> {
        self.at(offset)?.read_exact(bytes).map_err(|_| Lost)
    }

    fn capacity(&self) -> usize {
        self.bytes
    }
}

impl NorFlash for Chip {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = PAGE_BYTES;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Lost> {
        let file = self.at(from)?;
        (from..to).step_by(PAGE_BYTES).try_for_each(|_| file.write_all(&ERASED)).map_err(|_| Lost)
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Lost> {
        self.at(offset)?.write_all(bytes).map_err(|_| Lost)
    }
}

const PAGE_BYTES: usize = 1024;
static ERASED: [u8; PAGE_BYTES] = [0xff; PAGE_BYTES];
