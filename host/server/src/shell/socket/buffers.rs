//! The socket's kernel buffers.

use std::io;
use std::net::UdpSocket;

use log::debug;
use rustix::net::sockopt::{
    set_socket_recv_buffer_size, set_socket_send_buffer_size, socket_recv_buffer_size,
    socket_send_buffer_size,
};

/// Enlarges the receive and send buffers. The default size overflows within a millisecond of a
/// flood, or with a few hundred clients. A lower system limit (`net.core.rmem_max` and
/// `net.core.wmem_max` on Linux) is logged.
///
/// # Errors
/// If the buffer sizes cannot be read.
pub fn enlarge_buffers(socket: &UdpSocket) -> io::Result<()> {
    let wanted = [
        set_socket_recv_buffer_size(socket, WANTED_BYTES),
        set_socket_send_buffer_size(socket, WANTED_BYTES),
    ];
    // Some systems refuse a size above their limit, and keep the old one.
    for error in wanted.into_iter().filter_map(Result::err) {
        debug!("a buffer of {WANTED_BYTES} bytes is refused: {error}");
    }
    let (arriving, leaving) = (socket_recv_buffer_size(socket)?, socket_send_buffer_size(socket)?);
    debug!(
        "socket buffers: {arriving} bytes to receive and {leaving} to send, including overhead; {WANTED_BYTES} \
         were requested"
    );
    Ok(())
}

const WANTED_BYTES: usize = 4 << 20;
