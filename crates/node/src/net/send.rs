//! Sends responses. On Linux, the kernel sends ranges of log files directly (`sendfile`), without copying them into
//! this process.
//!
//! Small ranges are copied, because that is cheaper. A range that is not in the page cache is first loaded by a job
//! in the queue of its log directory (`ColdReads`), so that a client that reads old data does not delay other clients.
//!
//! A response is a list of `Part`s: bytes in memory, and ranges of files. Small parts are collected in one buffer, so
//! that they need few system calls.

use crate::session::unread::{UnreadBytes, UnreadResponses};
use bytes::{Buf, Bytes, BytesMut};
use ottla_messages::file_range::FileRange;
use ottla_messages::writer::Part;
use ottla_system as system;
use ottla_system::{ColdReads, Instant, Priority, TcpStream};
use ottla_tls::Stream;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::io::Interest;
use tokio::task::coop::consume_budget;
use tokio::time::{timeout, timeout_at};

/// File ranges up to this size are copied into the response.
const COPIED: u32 = 16 * 1024;
/// Responses up to this total size may wait and be sent together with the next one.
const SMALL_ANSWERS: usize = 4 * 1024;
/// Size of the pieces in which file ranges are read if the kernel cannot send them, for example with TLS. Each waiting
/// client holds one piece in memory.
const PIECE: u32 = 64 * 1024;
/// Collected bytes are written as soon as there are this many.
const STAGED: usize = 256 * 1024;

/// Whether these parts may wait and be sent together with the next response.
pub fn is_small(parts: &[Part]) -> bool {
    let sizes = parts.iter().map(|part| match part {
        Part::Own(bytes) => Some(bytes.len()),
        Part::Shared(_) | Part::File(_) => None,
    });
    sizes.sum::<Option<usize>>().is_some_and(|size| size <= SMALL_ANSWERS)
}

/// Sends a response. Fails if the client reads nothing for as long as `idle`.
pub async fn send(
    stream: &Stream,
    parts: Vec<Part>,
    idle: Duration,
    unread: &UnreadResponses,
    priority: Priority,
) -> io::Result<()> {
    let sizes = parts.iter().map(|part| match part {
        Part::Own(bytes) => bytes.len(),
        Part::Shared(bytes) => bytes.len(),
        Part::File(_) => 0,
    });
    let own: usize = sizes.sum();
    // If the kernel cannot send files on this stream, pieces of them pass through this process and count as its memory,
    // too.
    let encrypted = match stream.takes_files() {
        Some(_) => 0,
        None => 2 * PIECE as usize,
    };
    let bytes = own + encrypted;
    let client = Client {
        stream,
        idle,
        unread,
        priority,
        bytes,
        has_shared: parts.iter().any(|part| matches!(part, Part::Shared(_))),
    };
    let mut staged = BytesMut::new();
    for part in parts {
        match part {
            Part::Own(bytes) if staged.is_empty() => staged = bytes,
            Part::Own(bytes) => staged.extend_from_slice(&bytes),
            Part::Shared(bytes) => write_both(&client, staged.split().freeze(), bytes).await?,
            Part::File(range) if range.length <= COPIED => copy_range(&client, &mut staged, range).await?,
            Part::File(range) => match stream.takes_files() {
                Some(socket) => {
                    platform::before_file(&client, socket, staged.split().freeze()).await?;
                    platform::send_file(&client, socket, range).await?;
                }
                None => {
                    write_both(&client, staged.split().freeze(), Bytes::new()).await?;
                    send_read(&client, range).await?;
                }
            },
        }
        if staged.len() >= STAGED {
            write_both(&client, staged.split().freeze(), Bytes::new()).await?;
        }
    }
    write_both(&client, staged.freeze(), Bytes::new()).await
}

/// The client that a response is sent to.
struct Client<'a> {
    stream: &'a Stream,
    idle: Duration,
    unread: &'a UnreadResponses,
    priority: Priority,
    /// Memory of this process that the response uses.
    bytes: usize,
    /// Whether some of it may be records from remote storage.
    has_shared: bool,
}

/// Most clients accept more bytes within this time. Only the others are watched more closely.
const SOON: Duration = Duration::from_millis(100);
/// If unread responses use too much memory, a client that reads nothing for this time is disconnected.
const SHORT_TIMEOUT: Duration = Duration::from_secs(5);
/// A client that would need more than this many times `SHORT_TIMEOUT` for the whole response counts as reading
/// nothing.
const MAX_ATTEMPTS: usize = 60;

impl Client<'_> {
    /// Waits until the socket accepts more bytes.
    async fn wait(&self) -> io::Result<()> {
        let answer = self.unread.answers.hold(self.bytes);
        if let Ok(writable) = timeout(SOON, self.stream.socket().writable()).await {
            return writable;
        }
        if answer.is_unaffordable() {
            system::forget_unsent(self.stream.socket());
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.wait_for_slow_one(answer).await
    }

    /// Waits for a client that reads slowly, and disconnects it if it reads too little. The socket becomes writable
    /// only after a third of its buffer was read, so this looks at the number of unread bytes instead.
    async fn wait_for_slow_one<'a>(&'a self, mut _answer: UnreadBytes<'a>) -> io::Result<()> {
        let socket = self.stream.socket();
        let mut until = Instant::now() + self.idle;
        let mut untaken = system::untaken(socket);
        let mut _sent = None;
        loop {
            let step = (Instant::now() + SHORT_TIMEOUT).min(until);
            if let Ok(writable) = timeout_at(step, socket.writable()).await {
                return writable;
            }
            let before = std::mem::replace(&mut untaken, system::untaken(socket));
            let taken = before.saturating_sub(untaken);
            let ends = if taken > 0 && taken.saturating_mul(MAX_ATTEMPTS) >= untaken {
                until = Instant::now() + self.idle;
                (_answer, _sent) = (self.unread.read_slowly.hold(self.bytes), None);
                self.unread.read_slowly.is_overdrawn()
            } else {
                let memory = system::memory_of_socket(socket);
                (_answer, _sent) = (
                    self.unread.answers.hold(self.bytes),
                    Some(self.unread.sockets.hold(memory)),
                );
                step == until || self.unread.answers.is_overdrawn() || self.unread.sockets.is_overdrawn()
            };
            if ends || (self.has_shared && self.unread.starves_remote_reads.load(Ordering::Relaxed)) {
                system::forget_unsent(socket);
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
    }

    /// Calls `write` until everything is written. `write` opens the file anew each time, so no file stays open while
    /// this waits for the client.
    async fn take(&self, mut write: impl FnMut() -> io::Result<Progress>) -> io::Result<()> {
        loop {
            match self.stream.socket().try_io(Interest::WRITABLE, &mut write) {
                Ok(Progress::Done) => return Ok(()),
                // Lets other clients on this thread run, even if this one accepts bytes without a pause.
                Ok(Progress::Left) => consume_budget().await,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.wait().await?,
                Err(error) => return Err(error),
            }
        }
    }
}

/// Whether `write` has to be called again.
enum Progress {
    Left,
    Done,
}

impl Progress {
    fn of(left: bool) -> Progress {
        if left { Progress::Left } else { Progress::Done }
    }
}

/// Writes `first` and then `second` completely, without copying them into one buffer.
async fn write_both(client: &Client<'_>, mut first: Bytes, mut second: Bytes) -> io::Result<()> {
    if !first.has_remaining() && !second.has_remaining() {
        return Ok(());
    }
    let write = || {
        let written = client.stream.write(&first, &second)?;
        let of_first = written.min(first.len());
        first.advance(of_first);
        second.advance(written - of_first);
        let left = first.has_remaining() || second.has_remaining() || client.stream.has_unsent();
        Ok(Progress::of(left))
    };
    client.take(write).await
}

/// Reads a file range and sends it piece by piece, for connections whose data the kernel cannot send by itself.
async fn send_read(client: &Client<'_>, range: FileRange) -> io::Result<()> {
    let mut staged = BytesMut::new();
    let mut sent = 0;
    while sent < range.length {
        let length = (range.length - sent).min(PIECE);
        let piece = FileRange {
            position: range.position + u64::from(sent),
            length,
            ..range.clone()
        };
        copy_range(client, &mut staged, piece).await?;
        // After this the buffer is empty, and the next piece uses it again.
        write_both(client, staged.split().freeze(), Bytes::new()).await?;
        sent += length;
    }
    Ok(())
}

/// Appends a file range to `staged`.
async fn copy_range(client: &Client<'_>, staged: &mut BytesMut, range: FileRange) -> io::Result<()> {
    let from = staged.len();
    staged.resize(from + range.length as usize, 0);
    if cold_reads(&range).read_now(&*range.open()?, &mut staged[from..], range.position)? {
        return Ok(());
    }
    let read = cold_reads(&range).clone().submit(client.priority, move |reads| {
        let mut bytes = vec![0; range.length as usize];
        // This reads ahead. An error in the following bytes does not concern this response.
        let _ = reads.load(
            &*range.open()?,
            range.position..range.position + u64::from(range.length),
        );
        range.open()?.read_exact_at(&mut bytes, range.position).map(|()| bytes)
    });
    staged[from..].copy_from_slice(&read.await.map_err(io::Error::other)??);
    Ok(())
}

/// The cold reads of the log directory that holds this range.
fn cold_reads(range: &FileRange) -> &Arc<ColdReads> {
    /// For the snapshots of the metadata log, which only other nodes read. It has no limit.
    static OF_OTHER_FILES: LazyLock<Arc<ColdReads>> = LazyLock::new(Arc::default);
    let of_directory = range.source.cold_reads();
    let of_directory = of_directory.and_then(|reads| reads.downcast_ref::<Arc<ColdReads>>());
    of_directory.unwrap_or(&OF_OTHER_FILES)
}

#[cfg(all(target_os = "linux", not(simulation)))]
use linux as platform;
#[cfg(not(all(target_os = "linux", not(simulation))))]
use portable as platform;

#[cfg(all(target_os = "linux", not(simulation)))]
mod linux {
    use super::*;
    use ottla_system::{LOAD_BYTES, portable_io};
    use rustix::fs::sendfile;
    use rustix::net::SendFlags;

    /// Sends the bytes in front of a file range. `MORE` lets the kernel put both into one packet.
    pub async fn before_file(client: &Client<'_>, socket: &TcpStream, mut bytes: Bytes) -> io::Result<()> {
        if portable_io() {
            return portable::before_file(client, socket, bytes).await;
        }
        if !bytes.has_remaining() {
            return Ok(());
        }
        let write = || {
            let written = rustix::net::send(socket, &bytes, SendFlags::MORE | SendFlags::NOSIGNAL)?;
            bytes.advance(written);
            Ok(Progress::of(bytes.has_remaining()))
        };
        client.take(write).await
    }

    /// Sends a range with `sendfile`. Fails if the file ends before the range does, for example after a truncation.
    pub async fn send_file(client: &Client<'_>, socket: &TcpStream, range: FileRange) -> io::Result<()> {
        if portable_io() {
            return portable::send_file(client, socket, range).await;
        }
        let mut position = range.position;
        let mut is_loaded = false;
        while !send_cached(client, socket, &range, &mut position, is_loaded).await? {
            let (range, reads) = (range.clone(), cold_reads(&range));
            let load = reads.submit(client.priority, move |reads| {
                // `sendfile` reports an error if it concerns this range, and not only the bytes that were read ahead.
                let _ = range
                    .open()
                    .and_then(|file| reads.load(&file, position..position + u64::from(LOAD_BYTES)));
            });
            load.await.map_err(io::Error::other)?;
            is_loaded = true;
        }
        Ok(())
    }

    /// Sends the range from `position` on, and returns true at its end. Returns false at bytes that are not in the page
    /// cache. `is_loaded` says that the caller has just loaded the first `LOAD_BYTES`. They are then sent even if the
    /// kernel has evicted them again, because loading them once more could repeat forever.
    async fn send_cached(
        client: &Client<'_>,
        socket: &TcpStream,
        range: &FileRange,
        position: &mut u64,
        mut is_loaded: bool,
    ) -> io::Result<bool> {
        let (reads, end) = (cold_reads(range), range.position + u64::from(range.length));
        let mut is_all_cached = false;
        let write = || {
            let file = range.open()?;
            let mut length = (end - *position) as u32;
            if std::mem::take(&mut is_loaded) {
                length = length.min(LOAD_BYTES);
            } else if reads.is_busy() {
                // Cold reads push other pages out of the cache while this waits for the client, so each piece is
                // checked right before it is sent.
                length = length.min(LOAD_BYTES);
                if reads.is_cold(&file, *position, length)? {
                    return Ok(Progress::Done);
                }
            } else if !is_all_cached {
                is_all_cached = !reads.is_cold(&file, *position, length)?;
                if !is_all_cached {
                    return Ok(Progress::Done);
                }
            }
            if system::may_block(|| sendfile(socket, &*file, Some(&mut *position), length as usize))? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            Ok(Progress::of(*position < end))
        };
        client.take(write).await?;
        Ok(*position == end)
    }
}

/// The same functions with plain reads and writes, for other systems and for the simulation.
mod portable {
    use super::*;

    pub async fn before_file(client: &Client<'_>, _: &TcpStream, bytes: Bytes) -> io::Result<()> {
        write_both(client, bytes, Bytes::new()).await
    }

    pub async fn send_file(client: &Client<'_>, _: &TcpStream, range: FileRange) -> io::Result<()> {
        send_read(client, range).await
    }
}
