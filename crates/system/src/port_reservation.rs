//! Keeps a free port for a listener that is closed and opened again.

use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

/// A port that the system gives to no other socket, unless that asks for it by number. Connections to it are refused
/// while no listener is open.
pub struct PortReservation {
    pub port: u16,
    /// Bound, but not listening. Only Linux lets a listener bind the same port meanwhile.
    _socket: Option<Socket>,
}

impl PortReservation {
    pub fn new() -> io::Result<PortReservation> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)).into())?;
        socket.set_reuse_address(true)?;
        Ok(PortReservation {
            port: socket.local_addr()?.as_socket().map_or(0, |address| address.port()),
            _socket: cfg!(target_os = "linux").then_some(socket),
        })
    }
}
