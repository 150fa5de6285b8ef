//! The real operating system. `simulated/machine.rs` has the same functions for a simulation.

use crate::node_threads::Shared;
use crate::{Container, Fsync, Lane, Next, SocketOptions, finish, workers};
use std::fs::File;
use std::io;
use std::io::IoSlice;
use std::net::SocketAddr;
use std::ops::Range;
#[cfg(target_os = "linux")]
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread;
use std::thread::Thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::net::TcpSocket;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;
use tokio::task::block_in_place;

#[cfg_attr(schedules, allow(unused_imports))]
pub use super::tasks::{JoinHandle, RuntimeHandle, Tasks, spawn, spawn_blocking};
pub use tokio::net::{TcpListener, TcpStream};
pub use tokio::time::Instant;

/// Milliseconds since 1970.
pub fn date() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |passed| passed.as_millis() as i64)
}

/// An id that changes with each start of the system and each mount of the directory's file system. While it stays the
/// same, writes to the directory are not lost, even if they were not flushed. `None` if the system does not provide
/// it.
#[cfg(target_os = "linux")]
pub fn mount_id(folder: &Path) -> Option<String> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let device = std::fs::metadata(folder).ok()?.dev();
    let major = rustix::fs::major(device);
    let minor = rustix::fs::minor(device);
    let device = std::fs::canonicalize(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    // The system shows each mounted file system as a directory in /sys/fs, and never uses an inode number there twice.
    let shown = |kind| std::fs::metadata(Path::new("/sys/fs").join(kind).join(device.file_name()?)).ok();
    let shown = ["ext4", "xfs", "f2fs"].into_iter().find_map(shown)?;
    Some(format!("{} {}", boot.trim(), shown.ino()))
}

#[cfg(not(target_os = "linux"))]
pub fn mount_id(_folder: &Path) -> Option<String> {
    None
}

/// Total and available bytes of the file system that holds this folder.
pub fn disk_space(folder: &Path) -> io::Result<(u64, u64)> {
    let found = rustix::fs::statvfs(folder)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok((bytes(found.f_blocks), bytes(found.f_bavail)))
}

/// Takes space on the disk for later writes to this range, if the file system can. The file keeps its length, and
/// setting that length again frees the space.
#[cfg(target_os = "linux")]
pub fn allocate(file: &std::fs::File, position: u64, bytes: u64) -> io::Result<()> {
    use rustix::io::Errno;
    match rustix::fs::fallocate(file, rustix::fs::FallocateFlags::KEEP_SIZE, position, bytes) {
        Err(full @ (Errno::NOSPC | Errno::DQUOT)) => Err(full.into()),
        _ => Ok(()),
    }
}

#[cfg(not(target_os = "linux"))]
pub fn allocate(_file: &std::fs::File, _position: u64, _bytes: u64) -> io::Result<()> {
    Ok(())
}

/// The networks of the Docker or Podman container in which this process runs, if any.
pub fn container() -> Option<Container> {
    let marks = ["/.dockerenv", "/run/.containerenv"];
    marks.iter().find(|mark| Path::new(mark).exists())?;
    let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    Container::of(&routes)
}

/// Total time for which all runtime threads have been busy, and their number.
pub fn worked() -> (Duration, usize) {
    let metrics = Handle::current().metrics();
    let threads = metrics.num_workers();
    let worked = (0..threads).map(|thread| metrics.worker_total_busy_duration(thread));
    (worked.sum(), threads)
}

/// Fills the buffer with random bytes from the operating system. They are good enough for secrets.
pub fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    getrandom::fill(bytes).map_err(|error| io::Error::other(error.to_string()))
}

/// Ends the process after its last output was read.
pub fn end(code: i32) -> ! {
    finish();
    std::process::exit(code)
}

/// Ends the node that this task belongs to, because it cannot go on. The process and its other nodes keep running.
pub fn fail(reason: String) {
    tracing::error!("{reason}");
    Shared::with(|node| node.fail(reason));
}

/// Blocks this thread. Must not be called on a thread that serves clients.
pub fn pause(time: Duration) {
    thread::sleep(time);
}

/// Runs a function that may block. On a runtime thread, the other tasks of that thread move to another thread first.
pub fn may_take_long<T>(act: impl FnOnce() -> T) -> T {
    // Passing `dyn` saves a copy of `block_in_place` for each caller.
    let mut act = Some(act);
    let mut result = None;
    run_in_place(&mut || result = act.take().map(|act| act()));
    result.expect("the function has run once")
}

fn run_in_place(act: &mut dyn FnMut()) {
    match Handle::try_current() {
        Ok(runtime) if runtime.runtime_flavor() == RuntimeFlavor::MultiThread => match workers::note_handoff() {
            Some(_handoff) => block_in_place(act),
            None => act(),
        },
        _ => act(),
    }
}

/// Runs the same function on up to this many threads, and returns when all have finished.
pub fn side_by_side(threads: usize, act: impl Fn() + Sync) {
    let fsync = Fsync::current();
    thread::scope(|scope| {
        for _ in 1..threads {
            // If the process may have no more threads, the others do the work.
            let _ = thread::Builder::new().spawn_scoped(scope, || fsync.during(&act));
        }
        act();
    });
}

/// Runs expensive work on the threads of its lane, so that other clients are served meanwhile. `None` if the work
/// panicked. The work is cancelled when the caller stops waiting.
pub async fn aside<T: Send + 'static>(lane: Lane, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
    // If the extra threads cannot be started, do the work here.
    let Some(runtime) = Shared::with(|node| node.lane(lane)).flatten() else {
        return Some(work.await);
    };
    let mut tasks = Tasks::new();
    tasks.spawn_on(work, &runtime);
    tasks.join_next().await?.ok()
}

/// A thread that repeats a step. Dropping this handle does not stop it; only `Next::Ends` does.
pub struct Worker {
    thread: Thread,
    ended: watch::Receiver<bool>,
}

impl Worker {
    /// Starts a thread with this name. The first step runs at once.
    pub fn start(name: &str, step: impl FnMut() -> Next + Send + 'static) -> io::Result<Worker> {
        let (end, ended) = watch::channel(false);
        let fsync = Fsync::current();
        let work = move || {
            fsync.set_for_thread();
            // Dropped when the thread ends, even after a panic, and after everything that `step` owns.
            let _end = end;
            let mut step = step;
            loop {
                match step() {
                    Next::After(time) => thread::park_timeout(time),
                    Next::WhenWoken => thread::park(),
                    Next::Ends => return,
                }
            }
        };
        let spawned = thread::Builder::new().name(name.into()).spawn(work)?;
        let thread = spawned.thread().clone();
        Ok(Worker { thread, ended })
    }

    /// Ends the wait before the next step. If a step is running, another one follows immediately.
    pub fn wake(&self) {
        self.thread.unpark();
    }

    /// Resolves after the last step, when everything that the thread owned is dropped.
    pub async fn ended(&self) {
        let mut ended = self.ended.clone();
        while ended.changed().await.is_ok() {}
    }
}

/// Binds a listening socket. This happens before any connection is accepted, so that the start fails if the port is
/// taken.
pub fn bind(address: SocketAddr, options: SocketOptions) -> io::Result<TcpListener> {
    reserve(address, options)?.listen()
}

/// A socket that has its address, and refuses connections.
pub struct ReservedSocket(TcpSocket, SocketOptions);

impl ReservedSocket {
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// Fails if another socket that was only reserved has been quicker.
    pub fn listen(self) -> io::Result<TcpListener> {
        self.0.listen(self.1.backlog)
    }
}

/// The first half of `bind`. SO_REUSEADDR lets a restarted node use its port while old connections are still in
/// TIME_WAIT.
pub fn reserve(address: SocketAddr, options: SocketOptions) -> io::Result<ReservedSocket> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.set_reuseaddr(true)?;
    // Accepted connections inherit this option.
    socket.set_nodelay(true)?;
    if let Some(size) = options.send_buffer {
        socket.set_send_buffer_size(size)?;
    }
    if let Some(size) = options.receive_buffer {
        socket.set_recv_buffer_size(size)?;
    }
    socket.bind(address)?;
    Ok(ReservedSocket(socket, options))
}

/// Opens a connection that sends small writes at once (TCP_NODELAY).
pub async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

pub fn set_receive_buffer(stream: &TcpStream, bytes: usize) -> io::Result<()> {
    Ok(rustix::net::sockopt::set_socket_recv_buffer_size(stream, bytes)?)
}

/// Maximum size of the kernel's send buffer for a connection.
pub fn memory_of_socket(stream: &TcpStream) -> usize {
    rustix::net::sockopt::socket_send_buffer_size(stream).unwrap_or(0)
}

/// Number of sent bytes that the other side has not acknowledged; 0 if the system does not tell.
#[cfg(target_os = "linux")]
pub fn untaken(stream: &TcpStream) -> usize {
    use std::os::fd::AsRawFd;
    let mut bytes: libc::c_int = 0;
    // SAFETY: the stream is open, and the system writes no more than this number.
    unsafe { libc::ioctl(stream.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    usize::try_from(bytes).unwrap_or(0)
}

#[cfg(not(target_os = "linux"))]
pub fn untaken(_: &TcpStream) -> usize {
    0
}

/// Memory that all TCP sockets may use together before the kernel reduces their buffers.
pub fn memory_of_all_sockets() -> usize {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    memory_for_sockets(&read("/proc/sys/net/ipv4/tcp_mem"), &read("/proc/meminfo"))
}

/// Takes the first number of `tcp_mem`, in pages. Containers cannot read that file, so there its usual default is
/// assumed: 3/64 of the machine's memory.
fn memory_for_sockets(limits: &str, memory: &str) -> usize {
    let number = |words: &str, place| words.split_whitespace().nth(place)?.parse::<usize>().ok();
    let pages = number(limits, 0).map(|pages| pages * rustix::param::page_size());
    let default = || Some((number(memory, 1)? << 10) / 64 * 3);
    pages.or_else(default).unwrap_or(256 << 20)
}

/// Whether the other side is known to have closed the connection, even if some of its data is unread. Needs no system
/// call.
pub fn has_peer_closed(stream: &TcpStream) -> bool {
    let ready = std::pin::pin!(stream.ready(tokio::io::Interest::READABLE));
    let polled = ready.poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
    matches!(polled, std::task::Poll::Ready(Ok(ready)) if ready.is_read_closed())
}

/// The same, but asks the system, because the runtime may not have heard of it yet.
pub fn has_peer_just_closed(stream: &TcpStream) -> bool {
    #[cfg(target_os = "linux")]
    {
        use rustix::event::{PollFd, PollFlags, Timespec, poll};
        if let Ok(ready) = poll(&mut [PollFd::new(stream, PollFlags::RDHUP)], Some(&Timespec::default())) {
            return ready > 0;
        }
    }
    has_peer_closed(stream)
}

/// Drops unsent data when the connection is closed, instead of keeping it until the other side has read it.
pub fn forget_unsent(stream: &TcpStream) {
    // The call fails only if the connection is already closed. Then there is nothing to drop.
    let _ = stream.set_zero_linger();
}

/// Closes a connection that another task is using.
pub fn shut_down(stream: &TcpStream) {
    // The call fails only if the connection is already closed.
    let _ = rustix::net::shutdown(stream, rustix::net::Shutdown::Both);
}

/// Writes both parts in order, as far as the socket accepts them now.
pub fn write_both(stream: &TcpStream, first: &[u8], second: &[u8]) -> io::Result<usize> {
    Ok(rustix::io::writev(
        stream,
        &[IoSlice::new(first), IoSlice::new(second)],
    )?)
}

/// Writes all parts in order, as far as the socket accepts them now.
pub fn write_parts(stream: &TcpStream, parts: &[IoSlice<'_>]) -> io::Result<usize> {
    stream.try_write_vectored(parts)
}

/// Flushes a file's content to disk, and only the metadata that is needed to read it.
pub fn sync_data(file: &File) -> io::Result<()> {
    #[cfg(schedules)]
    super::scheduled::take_flush_error()?;
    flush(file, File::sync_data)
}

/// Flushes a file or directory to disk.
pub fn sync_all(file: &File) -> io::Result<()> {
    flush(file, File::sync_all)
}

fn flush(file: &File, call: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    match Fsync::current() {
        Fsync::On => call(file).inspect_err(|_| forget_cached(file)),
        Fsync::Off => Ok(()),
    }
}

/// Lets the disk begin with what `finish_writeback` waits for.
pub fn start_writeback(file: &File, range: Range<u64>) {
    if Fsync::current() == Fsync::On {
        // `finish_writeback` meets the same error.
        let _ = sync_range(file, range, false);
    }
}

/// Waits until the disk has got a range of a file. Unlike a flush, this commits no journal and empties no cache of the
/// disk, so it is cheap and makes nothing durable. An error counts as that of a flush: a later one would not report it.
pub fn finish_writeback(file: &File, range: Range<u64>) -> io::Result<()> {
    flush(file, |file| match sync_range(file, range, true) {
        Err(error) if error.kind() == io::ErrorKind::Unsupported => sync_data(file),
        written => written,
    })
}

/// Writes one byte to a file, which is created if necessary, and waits until the disk has got it.
pub fn write_one_page(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::FileExt;
    let file = File::options().write(true).create(true).truncate(false).open(path)?;
    file.write_all_at(b"\n", 0)?;
    finish_writeback(&file, 0..1)
}

#[cfg(target_os = "linux")]
fn sync_range(file: &File, range: Range<u64>, waits: bool) -> io::Result<()> {
    use libc::{SYNC_FILE_RANGE_WAIT_AFTER, SYNC_FILE_RANGE_WRITE};
    use std::os::fd::AsRawFd;
    if super::portable_io() {
        return Err(io::ErrorKind::Unsupported.into());
    }
    // A page that the range ends in may get more records. Writing it twice would cost an operation.
    let page = rustix::param::page_size() as u64;
    let length = (range.end / page * page).saturating_sub(range.start).max(1);
    let flags = SYNC_FILE_RANGE_WRITE | if waits { SYNC_FILE_RANGE_WAIT_AFTER } else { 0 };
    // SAFETY: the file is open, and the call accesses no memory of this process.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), range.start as _, length as _, flags) } {
        0 => Ok(()),
        _ => Err(match io::Error::last_os_error() {
            // The filter of a sandbox refuses the call.
            error if error.raw_os_error() == Some(libc::EPERM) => io::ErrorKind::Unsupported.into(),
            error => error,
        }),
    }
}

#[cfg(not(target_os = "linux"))]
fn sync_range(_file: &File, _range: Range<u64>, _waits: bool) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Linux keeps pages that it could not write, and counts them as written. The next start would find intact records in
/// them that are gone after a reboot. So they are dropped, and later reads show what the disk has.
fn forget_cached(file: &File) {
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
    #[cfg(not(target_os = "linux"))]
    let _ = file;
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::net::sockopt::{socket_recv_buffer_size, socket_send_buffer_size};

    #[test]
    fn socket_memory_in_a_container_is_estimated_from_the_hosts_memory() {
        let memory = "MemTotal:       24683764 kB\nMemFree:        11693944 kB\n";
        let inside = memory_for_sockets("", memory);
        let outside = 287_874 * 4_096;
        assert!(inside.abs_diff(outside) < outside / 50, "{inside}");
        let told = memory_for_sockets("10\t20\t30\n", memory);
        assert_eq!(told, 10 * rustix::param::page_size());
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "other systems round the sizes")]
    async fn accepted_connections_use_tcp_nodelay_and_the_configured_buffer_sizes() {
        let options = SocketOptions {
            backlog: 1,
            send_buffer: Some(20_000),
            receive_buffer: Some(30_000),
        };
        let listening = bind("127.0.0.1:0".parse().unwrap(), options).unwrap();
        let client = TcpStream::connect(listening.local_addr().unwrap());
        let (_client, accepted) = tokio::join!(client, listening.accept());
        let (stream, _) = accepted.unwrap();
        assert!(stream.nodelay().unwrap());
        let sizes = [
            socket_send_buffer_size(&stream).unwrap(),
            socket_recv_buffer_size(&stream).unwrap(),
        ];
        // Linux doubles the requested size, because it needs space for its own data.
        assert!([[20_000, 30_000], [40_000, 60_000]].contains(&sizes), "{sizes:?}");
    }

    #[tokio::test]
    async fn worker_threads_continue_when_woken_and_report_their_end() {
        let (asked, steps) = std::sync::mpsc::channel();
        let worker = Worker::start("steps", move || match steps.try_recv() {
            Ok(()) => Next::Ends,
            Err(_) => Next::WhenWoken,
        });
        let worker = worker.unwrap();
        asked.send(()).unwrap();
        worker.wake();
        worker.ended().await;
        assert!(asked.send(()).is_err(), "what it had is dropped");
    }
}
