//! Loopback ports that no other test uses.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::{TcpListener, UdpSocket};
use std::sync::Mutex;

/// Returns free ports in ascending order.
pub fn free_ports<const N: usize>() -> [u16; N] {
    let mut ports = [(); N].map(|()| free_port());
    ports.sort_unstable();
    ports
}

/// Returns a port that is free for UDP and TCP, and below the ephemeral range that clients use.
/// No other test gets it, in this process or another.
pub fn free_port() -> u16 {
    free_range(1)
}

/// Like [`free_port`], for `count` consecutive ports. Returns the first.
pub fn free_range(count: u16) -> u16 {
    static GIVEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    // A port is reserved before it is probed: the probe could make its owner's bind fail.
    let take = |port| {
        !is_archived(port)
            && GIVEN.lock().unwrap().insert(port)
            && reserve(port)
            && UdpSocket::bind(("127.0.0.1", port)).is_ok()
            && TcpListener::bind(("127.0.0.1", port)).is_ok()
    };
    let mut candidates = (0..MAX_PORTS).map(|_| {
        let random = RandomState::new().build_hasher().finish() % u64::from(MAX_PORTS - count);
        FIRST_PORT + u16::try_from(random).unwrap()
    });
    candidates.find(|first| (*first..first + count).all(take)).expect("free ports")
}

/// Whether a directory in `tests/promises` may list this port. Nodes that start from it send
/// datagrams there, so no test gets it.
pub fn is_archived(port: u16) -> bool {
    ARCHIVED.iter().any(|first| (*first..first + 3).contains(&port))
}

/// Reserves a port against other test processes until this one ends, by locking one byte of a shared file.
/// A port is unbound before its node starts and while the node is down, so binding alone cannot tell.
#[cfg(target_os = "linux")]
fn reserve(port: u16) -> bool {
    use std::fs::File;
    use std::sync::LazyLock;

    use nix::errno::Errno;
    use nix::fcntl::{FcntlArg, fcntl};
    use nix::libc::{F_WRLCK, SEEK_SET, flock};

    static PORTS: LazyLock<File> = LazyLock::new(|| {
        let path =
            std::env::temp_dir().join(format!("coracle-test-ports-{}", nix::unistd::geteuid()));
        File::options().create(true).append(true).open(path).unwrap()
    });
    let (l_type, l_whence) = (F_WRLCK.try_into().unwrap(), SEEK_SET.try_into().unwrap());
    let lock = flock { l_type, l_whence, l_start: port.into(), l_len: 1, l_pid: 0 };
    match fcntl(&*PORTS, FcntlArg::F_SETLK(&lock)) {
        Ok(_) => true,
        Err(Errno::EACCES | Errno::EAGAIN) => false,
        Err(error) => panic!("cannot reserve port {port}: {error}"),
    }
}

#[cfg(not(target_os = "linux"))]
fn reserve(_: u16) -> bool {
    true
}

/// The first of each recorded cluster's three ports.
const ARCHIVED: &[u16] = &[
    20_301, 20_591, 20_796, 21_148, 21_886, 21_889, 21_892, 21_895, 22_505, 22_855, 22_858, 23_048,
    23_200, 24_210, 24_679, 24_961, 24_964, 25_243, 26_112, 26_484, 27_770, 27_773,
];
const FIRST_PORT: u16 = 11_000;
const MAX_PORTS: u16 = 21_000;
