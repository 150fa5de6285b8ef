//! TLS in the kernel (kTLS). The kernel gets the session's keys, encrypts everything that is written to the socket,
//! including file contents, and decrypts what it receives.
//!
//! This file only has the system calls. `tls/in_kernel.rs` does the handshake and decides when to make them.

use crate::{may_take_long, portable_io};
use rustls::{ConnectionTrafficSecrets, ProtocolVersion};
use std::sync::LazyLock;
use tracing::debug;

#[cfg(all(target_os = "linux", not(simulation)))]
use linux as platform;
pub use platform::{is_no_data, receive_record, send_record, take_over, use_keys};
#[cfg(not(all(target_os = "linux", not(simulation))))]
use portable as platform;

/// Type of a TLS record that does not contain application data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordType {
    Alert = 21,
    Handshake = 22,
    /// Any other type. Unlike the two above, 0 is not a number from the TLS protocol.
    Other = 0,
}

/// Direction that the keys are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Out,
    In,
}

/// Keys for one direction, and the number of the first record for which they are used.
pub type TrafficKeys = (u64, ConnectionTrafficSecrets);

/// TLS features of the kernel, with all ciphers that may be negotiated.
#[derive(Clone, Copy, Debug)]
struct KernelSupport {
    /// Whether the kernel accepts new keys for a session, as Linux does from 6.14 on.
    renews: bool,
}

/// The first access may take long, because a kernel module may have to be loaded.
static ABLE: LazyLock<Option<KernelSupport>> = LazyLock::new(|| {
    let tried = may_take_long(platform::try_all);
    debug!("TLS by the kernel: {tried:?}");
    tried.ok()
});

/// Whether the kernel can take over sessions, with every version and cipher that may be negotiated.
pub fn is_available() -> bool {
    !portable_io() && ABLE.is_some()
}

/// Whether the kernel can change the keys of a session. If not, a connection must be closed when they are due for a
/// change.
pub fn renews() -> bool {
    ABLE.is_some_and(|able| able.renews)
}

#[cfg(all(target_os = "linux", not(simulation)))]
mod linux {
    use super::*;
    use nix::sys::socket::sockopt::{TcpTlsRx, TcpTlsTx, TcpUlp, TlsCryptoInfo};
    use nix::sys::socket::{ControlMessageOwned, MsgFlags, TlsGetRecordType, recvmsg, setsockopt};
    use nix::{cmsg_space, libc};
    use socket2::{MsgHdr, SockRef};
    use std::io;
    use std::io::{IoSlice, IoSliceMut};
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::{AsFd, AsRawFd};

    const VERSIONS: [ProtocolVersion; 2] = [ProtocolVersion::TLSv1_2, ProtocolVersion::TLSv1_3];
    const CIPHERS: [Cipher; 3] = [Cipher::Aes128, Cipher::Aes256, Cipher::ChaCha20];

    #[derive(Clone, Copy)]
    enum Cipher {
        Aes128,
        Aes256,
        ChaCha20,
    }

    /// Tries each cipher on a connection of this process with itself, with dummy keys.
    pub fn try_all() -> io::Result<KernelSupport> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let mut able = KernelSupport { renews: true };
        for version in VERSIONS {
            for cipher in CIPHERS {
                let socket = TcpStream::connect(listener.local_addr()?)?;
                take_over(&socket)?;
                let info = describe(version, cipher, 0, &[0; 32], &[0; 12]).ok_or(io::ErrorKind::Unsupported)?;
                setsockopt(&socket, TcpTlsTx, &info)?;
                setsockopt(&socket, TcpTlsRx, &info)?;
                if version == ProtocolVersion::TLSv1_3 {
                    // Setting the keys a second time shows whether the kernel supports key updates.
                    able.renews &= setsockopt(&socket, TcpTlsTx, &info).is_ok();
                }
            }
        }
        Ok(able)
    }

    /// Enables kTLS for the socket, so that it can get keys.
    pub fn take_over(socket: &impl AsFd) -> io::Result<()> {
        Ok(setsockopt(socket, TcpUlp::default(), b"tls")?)
    }

    /// Sets the first keys. From Linux 6.14 on, it can also replace them.
    pub fn use_keys(
        socket: &impl AsFd,
        direction: Direction,
        version: ProtocolVersion,
        keys: TrafficKeys,
    ) -> io::Result<()> {
        let (number, secrets) = keys;
        let (cipher, key, iv) = match &secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (Cipher::Aes128, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (Cipher::Aes256, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => (Cipher::ChaCha20, key, iv),
            _ => return Err(io::ErrorKind::Unsupported.into()),
        };
        let info = describe(version, cipher, number, key.as_ref(), iv.as_ref()).ok_or(io::ErrorKind::Unsupported)?;
        match direction {
            Direction::Out => setsockopt(socket, TcpTlsTx, &info)?,
            Direction::In => setsockopt(socket, TcpTlsRx, &info)?,
        }
        Ok(())
    }

    /// The keys in the kernel's format. Returns `None` if the key is too short. `iv` has 12 bytes, as in rustls.
    fn describe(version: ProtocolVersion, cipher: Cipher, number: u64, key: &[u8], iv: &[u8]) -> Option<TlsCryptoInfo> {
        let info = |cipher_type| libc::tls_crypto_info {
            version: version.into(),
            cipher_type,
        };
        let salt = *iv.first_chunk()?;
        let rest = *iv.last_chunk::<8>()?;
        // With AES in TLS 1.2, the kernel counts the nonce up from this value, and rustls has already used the first
        // ones. A nonce must never be used twice.
        let rest = match version {
            ProtocolVersion::TLSv1_2 => u64::from_be_bytes(rest).wrapping_add(number).to_be_bytes(),
            _ => rest,
        };
        let rec_seq = number.to_be_bytes();
        Some(match cipher {
            Cipher::Aes128 => TlsCryptoInfo::Aes128Gcm(libc::tls12_crypto_info_aes_gcm_128 {
                info: info(libc::TLS_CIPHER_AES_GCM_128),
                iv: rest,
                key: *key.first_chunk()?,
                salt,
                rec_seq,
            }),
            Cipher::Aes256 => TlsCryptoInfo::Aes256Gcm(libc::tls12_crypto_info_aes_gcm_256 {
                info: info(libc::TLS_CIPHER_AES_GCM_256),
                iv: rest,
                key: *key.first_chunk()?,
                salt,
                rec_seq,
            }),
            Cipher::ChaCha20 => TlsCryptoInfo::Chacha20Poly1305(libc::tls12_crypto_info_chacha20_poly1305 {
                info: info(libc::TLS_CIPHER_CHACHA20_POLY1305),
                iv: *iv.first_chunk()?,
                key: *key.first_chunk()?,
                salt: [],
                rec_seq,
            }),
        })
    }

    /// Whether a read failed because the next record contains no application data. `receive_record` can read it.
    pub fn is_no_data(error: &io::Error) -> bool {
        error.raw_os_error() == Some(libc::EIO)
    }

    /// Reads the next record. Returns its type, and the number of bytes that were read into the buffer.
    pub fn receive_record(socket: &impl AsRawFd, into: &mut [u8]) -> io::Result<(RecordType, usize)> {
        let mut parts = [IoSliceMut::new(into)];
        let mut about = cmsg_space!(u8);
        let received = recvmsg::<()>(socket.as_raw_fd(), &mut parts, Some(&mut about), MsgFlags::empty())?;
        let kind = received.cmsgs()?.find_map(|about| match about {
            ControlMessageOwned::TlsGetRecordType(TlsGetRecordType::Alert) => Some(RecordType::Alert),
            ControlMessageOwned::TlsGetRecordType(TlsGetRecordType::Handshake) => Some(RecordType::Handshake),
            _ => None,
        });
        Ok((kind.unwrap_or(RecordType::Other), received.bytes))
    }

    /// Sends a record that is not application data.
    pub fn send_record(socket: &impl AsFd, kind: RecordType, content: &[u8]) -> io::Result<()> {
        // A control message: the header `cmsghdr`, see `man 3 cmsg`, and one byte with the record type.
        const HEAD: usize = size_of::<usize>() + 8;
        let mut about = [0; HEAD + size_of::<usize>()];
        about[..HEAD - 8].copy_from_slice(&(HEAD + 1).to_ne_bytes());
        about[HEAD - 8..HEAD - 4].copy_from_slice(&libc::SOL_TLS.to_ne_bytes());
        about[HEAD - 4..HEAD].copy_from_slice(&libc::TLS_SET_RECORD_TYPE.to_ne_bytes());
        about[HEAD] = kind as u8;
        let parts = [IoSlice::new(content)];
        let message = MsgHdr::new().with_buffers(&parts).with_control(&about);
        SockRef::from(socket).sendmsg(&message, 0).map(drop)
    }
}

/// Stand-ins for systems without kTLS. `try_all` fails, so the others are never needed.
#[cfg(not(all(target_os = "linux", not(simulation))))]
mod portable {
    use super::*;
    use crate::TcpStream;
    use std::io;

    fn unsupported<T>() -> io::Result<T> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn try_all() -> io::Result<KernelSupport> {
        unsupported()
    }

    pub fn take_over(_: &TcpStream) -> io::Result<()> {
        unsupported()
    }

    pub fn use_keys(_: &TcpStream, _: Direction, _: ProtocolVersion, _: TrafficKeys) -> io::Result<()> {
        unsupported()
    }

    pub fn is_no_data(_: &io::Error) -> bool {
        false
    }

    pub fn receive_record(_: &TcpStream, _: &mut [u8]) -> io::Result<(RecordType, usize)> {
        unsupported()
    }

    pub fn send_record(_: &TcpStream, _: RecordType, _: &[u8]) -> io::Result<()> {
        unsupported()
    }
}
