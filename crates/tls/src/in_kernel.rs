//! A TLS session that the kernel takes over after the handshake. It encrypts and decrypts the data, so that files can
//! be sent with `sendfile`.
//!
//! rustls does the handshake and derives the keys. Afterwards the socket is read and written like a plain one. Only
//! records without application data, which are alerts and key updates, are still handled here.

use crate::{failure, stream};
use bytes::{BufMut, BytesMut};
use ottla_system::kernel_tls::{Direction, RecordType};
use ottla_system::locks::Mutex;
use ottla_system::{TcpStream, kernel_tls};
use rustls::kernel::KernelConnection;
use rustls::pki_types::CertificateDer;
use rustls::server::{Accepted, ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus};
use rustls::{ProtocolVersion, ServerConfig};
use std::io;
use std::io::{ErrorKind, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tracing::info;

/// Number of bytes after which keys are changed, as in Java.
const GOOD_FOR: u64 = 1 << 37;
/// Estimated overhead of each response, which also counts towards this limit.
const EACH: u64 = 32;
/// Maximum number of key changes by a client, because each one costs time.
const MAX_CHANGES: u32 = 1_000;

/// TLS alerts, each as level and description.
const CLOSE_NOTIFY: [u8; 2] = [1, 0];
const UNEXPECTED_MESSAGE: [u8; 2] = [2, 10];
/// A TLS 1.3 message that announces new keys of this side. It does not ask the other side for new keys.
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];

/// A connection with TLS in the kernel.
pub struct InKernel {
    socket: TcpStream,
    keys: Mutex<KeyUpdateState>,
    /// Number of bytes that were sent with the current keys.
    sent: AtomicU64,
}

/// The state that is needed for key changes.
struct KeyUpdateState {
    connection: KernelConnection<ServerConnectionData>,
    /// How often the client has changed its keys.
    changes: u32,
}

impl InKernel {
    /// Does the server's side of the handshake, and gives the keys to the kernel. `choose` picks the configuration by
    /// the ClientHello. Also returns the client's certificate.
    pub async fn begin(
        socket: TcpStream,
        choose: impl Fn(&Accepted) -> Arc<ServerConfig>,
    ) -> io::Result<(InKernel, Option<CertificateDer<'static>>)> {
        // Enable kTLS first. Later, the client may already have closed its side, and the kernel would refuse.
        kernel_tls::take_over(&socket)?;
        let mut records = Records::of(&socket);
        let client_hello = stream::read_client_hello(&socket, &mut records).await?;
        let connection = UnbufferedServerConnection::new(choose(&client_hello));
        drop(client_hello);
        let mut connection = connection.map_err(io::Error::other)?;
        let mut leaving = Vec::new();
        loop {
            let agreed = continue_handshake(&mut connection, &mut records.arrived, &mut leaving);
            // Send even after a failure, so that the client gets the alert.
            let sent = send_all(&socket, &mut leaving).await;
            let agreed = agreed?;
            sent?;
            if agreed {
                break;
            }
            records.read_more().await?;
        }
        let shown = connection.peer_certificates().and_then(|shown| shown.first());
        let shown = shown.map(|shown| shown.clone().into_owned());
        let (secrets, connection) = connection
            .dangerous_into_kernel_connection()
            .map_err(io::Error::other)?;
        let version = connection.protocol_version();
        kernel_tls::use_keys(&socket, Direction::Out, version, secrets.tx)?;
        kernel_tls::use_keys(&socket, Direction::In, version, secrets.rx)?;
        let keys = Mutex::new(KeyUpdateState { connection, changes: 0 });
        let sent = AtomicU64::new(0);
        Ok((InKernel { socket, keys, sent }, shown))
    }

    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Counts bytes that are about to be sent.
    pub fn count(&self, bytes: u64) {
        self.sent.fetch_add(bytes + EACH, Ordering::Relaxed);
    }

    /// Like `Stream::read`. It also handles alerts and key updates, and changes the sending keys when they are due.
    pub fn read(&self, into: &mut BytesMut, wanted: usize) -> io::Result<usize> {
        loop {
            if self.sent.load(Ordering::Relaxed) >= GOOD_FOR {
                self.renew()?;
            }
            // A short read can mean that the next record contains no data. Only an error tells that nothing is left.
            match self.socket.try_read_buf(&mut (&mut *into).limit(wanted)) {
                Err(error) if kernel_tls::is_no_data(&error) => {
                    if !self.read_control_record()? {
                        return Ok(0);
                    }
                }
                read => return read,
            }
        }
    }

    /// Reads a record without data; `false` once the other side has closed.
    fn read_control_record(&self) -> io::Result<bool> {
        let mut content = [0; 16];
        let (kind, length) = kernel_tls::receive_record(&self.socket, &mut content)?;
        match ControlRecord::read(kind, &content[..length]) {
            ControlRecord::Closes => Ok(false),
            ControlRecord::NewKeys { asks } => {
                self.follow()?;
                // Mark the sending keys as used up, so that `read` replaces them next.
                if asks {
                    self.sent.store(GOOD_FOR, Ordering::Relaxed);
                }
                Ok(true)
            }
            ControlRecord::Fails(alert) => Err(failure::refusal(format!(
                "the other side ends the session (alert {alert})"
            ))),
            ControlRecord::Unexpected => {
                let _ = kernel_tls::send_record(&self.socket, RecordType::Alert, &UNEXPECTED_MESSAGE);
                Err(failure::refusal("the other side violates the TLS protocol".to_owned()))
            }
        }
    }

    /// Follows a key change of the other side.
    fn follow(&self) -> io::Result<()> {
        let mut keys = self.keys.lock();
        keys.changes += 1;
        if !kernel_tls::renews() || keys.changes > MAX_CHANGES {
            return Err(self.key_limit_error());
        }
        let version = keys.connection.protocol_version();
        let next = keys.connection.update_rx_secret();
        kernel_tls::use_keys(&self.socket, Direction::In, version, next.map_err(io::Error::other)?)
    }

    /// Changes the keys of this side after they were used enough. If the socket accepts no data now, this is tried
    /// again later.
    fn renew(&self) -> io::Result<()> {
        let mut keys = self.keys.lock();
        let version = keys.connection.protocol_version();
        if !kernel_tls::renews() || version != ProtocolVersion::TLSv1_3 {
            return Err(self.key_limit_error());
        }
        match kernel_tls::send_record(&self.socket, RecordType::Handshake, &KEY_UPDATE) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            sent => sent?,
        }
        let next = keys.connection.update_tx_secret().map_err(io::Error::other)?;
        kernel_tls::use_keys(&self.socket, Direction::Out, version, next)?;
        self.sent.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// Logs why the connection must be closed instead of changing its keys, and returns the error.
    fn key_limit_error(&self) -> io::Error {
        let peer = self.socket.peer_addr().map(|peer| peer.to_string()).unwrap_or_default();
        let reason = "the TLS session needs new keys, and this kernel does not support key updates; the client may connect again";
        info!(peer, "closing: {reason}");
        io::Error::other(reason)
    }
}

/// Tells the other side that the connection is closed, if this is possible without waiting.
impl Drop for InKernel {
    fn drop(&mut self) {
        let _ = kernel_tls::send_record(&self.socket, RecordType::Alert, &CLOSE_NOTIFY);
    }
}

/// Meaning of a record that contains no application data.
#[derive(Debug, PartialEq, Eq)]
enum ControlRecord {
    Closes,
    /// The other side has new keys. It may also ask this side to change its keys.
    NewKeys {
        asks: bool,
    },
    /// An alert with this description, other than a normal close.
    Fails(u8),
    Unexpected,
}

impl ControlRecord {
    fn read(kind: RecordType, content: &[u8]) -> ControlRecord {
        const CLOSE_NOTIFY: u8 = 0;
        const USER_CANCELED: u8 = 90;
        match (kind, content) {
            (RecordType::Alert, [_, CLOSE_NOTIFY | USER_CANCELED]) => ControlRecord::Closes,
            (RecordType::Alert, [_, alert]) => ControlRecord::Fails(*alert),
            (RecordType::Handshake, [24, 0, 0, 1, asks @ (0 | 1)]) => ControlRecord::NewKeys { asks: *asks == 1 },
            _ => ControlRecord::Unexpected,
        }
    }
}

/// Continues the handshake with the received data. Returns whether it is complete. After a failure, the other side
/// still gets an alert with the reason.
fn continue_handshake(
    connection: &mut UnbufferedServerConnection,
    arrived: &mut Vec<u8>,
    leaving: &mut Vec<u8>,
) -> io::Result<bool> {
    let mut refused = None;
    loop {
        let UnbufferedStatus { discard, state, .. } = connection.process_tls_records(arrived);
        let ended = match state {
            Ok(ConnectionState::EncodeTlsData(data)) => encode(data, leaving).err().map(Err),
            Ok(ConnectionState::TransmitTlsData(data)) => {
                data.done();
                None
            }
            Ok(ConnectionState::BlockedHandshake) => Some(Ok(false)),
            Ok(ConnectionState::WriteTraffic(_)) => Some(Ok(true)),
            Ok(_) => Some(Err(ErrorKind::UnexpectedEof.into())),
            Err(error) if refused.is_none() => {
                refused = Some(failure::refusal(failure::text(&error)));
                None
            }
            Err(_) => Some(Ok(false)),
        };
        arrived.drain(..discard);
        if let Some(ended) = ended {
            return refused.map_or(ended, Err);
        }
    }
}

fn encode(mut data: EncodeTlsData<'_, ServerConnectionData>, leaving: &mut Vec<u8>) -> io::Result<()> {
    let from = leaving.len();
    // The attempt with an empty buffer only finds out the size.
    if let Err(EncodeError::InsufficientSize(missing)) = data.encode(&mut []) {
        leaving.resize(from + missing.required_size, 0);
    }
    data.encode(&mut leaving[from..]).map(drop).map_err(io::Error::other)
}

async fn send_all(socket: &TcpStream, leaving: &mut Vec<u8>) -> io::Result<()> {
    while !leaving.is_empty() {
        match socket.try_write(leaving) {
            Ok(written) => drop(leaving.drain(..written)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => socket.writable().await?,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Reads exactly the records of the handshake, because the kernel has to read everything after them.
struct Records<'a> {
    socket: &'a TcpStream,
    arrived: Vec<u8>,
    bounds: Bounds,
}

impl Records<'_> {
    fn of(socket: &TcpStream) -> Records<'_> {
        Records {
            socket,
            arrived: Vec::new(),
            bounds: Bounds::default(),
        }
    }

    async fn read_more(&mut self) -> io::Result<()> {
        loop {
            let read = self.read(&mut [0; 4096]);
            match read {
                Ok(0) => return Err(io::Error::new(ErrorKind::UnexpectedEof, "the other side has closed")),
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.socket.readable().await?,
                read => return read.map(drop),
            }
        }
    }
}

impl Read for Records<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let max = into.len().min(self.bounds.left());
        let read = self.socket.try_read_buf(&mut &mut into[..max])?;
        self.bounds.pass(&into[..read]);
        self.arrived.extend_from_slice(&into[..read]);
        Ok(read)
    }
}

/// Finds the end of a record. A record begins with its type, a version, and the length of its content.
#[derive(Default)]
struct Bounds {
    head: [u8; 5],
    /// Number of bytes of `head` that have arrived.
    known: usize,
    /// Number of bytes of the record's content that are still to come.
    content: usize,
}

impl Bounds {
    /// Number of bytes that are known to belong to the current record.
    fn left(&self) -> usize {
        match self.content {
            0 => self.head.len() - self.known,
            content => content,
        }
    }

    /// Counts received bytes. Must not get more than are `left`.
    fn pass(&mut self, bytes: &[u8]) {
        if self.content > 0 {
            self.content -= bytes.len().min(self.content);
            return;
        }
        for (known, byte) in self.head.iter_mut().skip(self.known).zip(bytes) {
            *known = *byte;
            self.known += 1;
        }
        if self.known == self.head.len() {
            self.content = usize::from(u16::from_be_bytes([self.head[3], self.head[4]]));
            self.known = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_never_go_beyond_the_end_of_a_tls_record() {
        let record = |length: u16| {
            let mut record = vec![22, 3, 1];
            record.extend(length.to_be_bytes());
            record.resize(5 + usize::from(length), 7);
            record
        };
        for piece in [1, 2, 3, 5, 700, usize::MAX] {
            let mut bounds = Bounds::default();
            for length in [1, 0, 5, 300, 16_640] {
                let record = record(length);
                let mut passed = 0;
                while passed < record.len() {
                    let next = bounds.left().min(piece);
                    bounds.pass(&record[passed..][..next]);
                    passed += next;
                }
                assert_eq!(
                    (passed, bounds.left()),
                    (record.len(), 5),
                    "{length} in pieces of {piece}"
                );
            }
        }
    }

    #[test]
    fn tls_control_records_other_than_alerts_and_key_updates_are_refused() {
        for (kind, content, expected) in [
            (RecordType::Alert, &[1, 0][..], ControlRecord::Closes),
            (RecordType::Alert, &[2, 0], ControlRecord::Closes),
            (RecordType::Alert, &[1, 90], ControlRecord::Closes),
            (RecordType::Alert, &[2, 20], ControlRecord::Fails(20)),
            (RecordType::Alert, &[1], ControlRecord::Unexpected),
            (RecordType::Alert, &[], ControlRecord::Unexpected),
            (
                RecordType::Handshake,
                &[24, 0, 0, 1, 0],
                ControlRecord::NewKeys { asks: false },
            ),
            (
                RecordType::Handshake,
                &[24, 0, 0, 1, 1],
                ControlRecord::NewKeys { asks: true },
            ),
            (RecordType::Handshake, &[24, 0, 0, 1, 2], ControlRecord::Unexpected),
            (
                RecordType::Handshake,
                &[24, 0, 0, 1, 0, 24, 0, 0, 1, 0],
                ControlRecord::Unexpected,
            ),
            (RecordType::Handshake, &[1, 0, 0, 1, 0], ControlRecord::Unexpected),
            (RecordType::Other, &[1], ControlRecord::Unexpected),
        ] {
            assert_eq!(ControlRecord::read(kind, content), expected, "{kind:?} {content:?}");
        }
    }
}
