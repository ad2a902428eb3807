//! A service manager's notification socket.

use std::os::unix::net::UnixDatagram;
use std::time::Instant;

use super::{Folder, PATIENCE};

pub struct NotifySocket {
    /// The value for `NOTIFY_SOCKET`.
    pub path: String,
    socket: UnixDatagram,
}

impl NotifySocket {
    pub fn bind(folder: &Folder) -> Self {
        let path = folder.join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        Self { path, socket }
    }

    /// Waits for the next message.
    #[track_caller]
    pub fn receive(&self) -> String {
        let mut message = [0; 1000];
        let length = self.socket.recv(&mut message).unwrap();
        String::from_utf8(message[..length].to_vec()).unwrap()
    }

    /// Skips messages until one starts with `prefix`.
    #[track_caller]
    pub fn skip_to(&self, prefix: &str) {
        // Watchdog messages keep the socket from timing out.
        let start = Instant::now();
        while !self.receive().starts_with(prefix) {
            assert!(start.elapsed() < PATIENCE, "no message starts with {prefix:?}");
        }
    }
}
