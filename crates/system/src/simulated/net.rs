//! A simulated network. Bytes can arrive late, and links between hosts can be cut, in one direction or both.
//!
//! As with TCP, a connection does not lose or reorder data. What is sent through a cut link arrives with the first
//! retransmission after the link works again. So it may arrive later than what a new connection sends.

use crate::locks::Mutex;
use crate::simulated::hosts::{HostId, current_host};
use crate::simulated::random;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

/// Maximum number of bytes in flight or unread. After that, the sender has to wait.
const WINDOW: usize = 1 << 20;

/// Bytes that take longer were lost and sent again, so they do not arrive after a reset.
const MAX_DELAY_MS: u64 = 200;

/// Longer than the request timeouts of simulated clients.
pub const MAX_STALL_MS: u64 = 10_000;

static NET: Mutex<Net> = Mutex::new(Net {
    listeners: BTreeMap::new(),
    cut: BTreeSet::new(),
    lossy: BTreeMap::new(),
    next_port: 40_000,
});
/// Notifies waiting tasks that cut links work again.
static REPAIRED: Notify = Notify::const_new();

static TAP: OnceLock<Tap> = OnceLock::new();

/// Gets the addresses of sender and receiver, and the bytes. Returns how long these are held up.
type Tap = Box<dyn Fn(SocketAddr, SocketAddr, &[u8]) -> Duration + Send + Sync>;

struct Net {
    listeners: BTreeMap<SocketAddr, Arc<AcceptQueue>>,
    /// Cut links, as pairs of sender and receiver.
    cut: BTreeSet<(HostId, HostId)>,
    /// Hosts that have lost packets, and whether they still do.
    lossy: BTreeMap<HostId, bool>,
    next_port: u16,
}

/// IP address of a host.
pub fn address_of(host: HostId) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, host).into()
}

/// The host that has this IP address.
pub fn host_at(address: IpAddr) -> HostId {
    match address {
        IpAddr::V4(address) => address.octets()[3],
        IpAddr::V6(_) => 0,
    }
}

/// Shows `watch` all bytes at the moment when they are sent. Only the first call has an effect.
pub fn tap(watch: Tap) {
    TAP.get_or_init(|| watch);
}

/// Cuts the link from one host to another. The other direction still works.
pub fn cut(from: HostId, to: HostId) {
    NET.lock().cut.insert((from, to));
}

/// Restores all cut links. Data that was held up is then delivered.
pub fn heal_all() {
    NET.lock().cut.clear();
    REPAIRED.notify_waiters();
}

/// While a host loses packets, some of its connections stall for seconds, and the others go on.
pub fn lose_packets(host: HostId, is_lossy: bool) {
    NET.lock().lossy.insert(host, is_lossy);
}

/// Whether any connection may have stalled so far.
pub fn has_lost_packets() -> bool {
    !NET.lock().lossy.is_empty()
}

/// The time until a retransmission gets through, if the next bytes between these hosts are lost.
fn stall(from: HostId, to: HostId) -> Option<Duration> {
    let is_lossy = [from, to].iter().any(|host| NET.lock().lossy.get(host) == Some(&true));
    (is_lossy && random::once_in(12)).then(|| Duration::from_millis(random::below(MAX_STALL_MS)))
}

/// Waits until the link works.
async fn passage(from: HostId, to: HostId) {
    loop {
        let repaired = REPAIRED.notified();
        if !is_cut(from, to) {
            return;
        }
        repaired.await;
    }
}

/// Waits for the first retransmission that gets through. The pause before each is twice that before the last one.
async fn retransmit(from: HostId, to: HostId) {
    let mut pause = Duration::from_millis(200);
    while is_cut(from, to) {
        sleep(pause).await;
        pause *= 2;
    }
}

fn is_cut(from: HostId, to: HostId) -> bool {
    NET.lock().cut.contains(&(from, to))
}

/// Delay of the next bytes. It is mostly zero.
fn delay() -> Duration {
    // In 1 of 64 cases up to 200 ms, and in 7 of 64 up to 5 ms.
    Duration::from_millis(match random::below(64) {
        0 => random::below(MAX_DELAY_MS),
        1..8 => random::below(5),
        _ => 0,
    })
}

/// One direction of a connection.
#[derive(Default)]
struct Pipe {
    state: Mutex<Flow>,
    /// Notifies the other end of new data, or that this end was closed.
    sent: Notify,
}

#[derive(Default)]
struct Flow {
    /// Data that was sent and has not arrived yet, with the time at which it is due.
    under_way: VecDeque<(Instant, Bytes)>,
    arrived: BytesMut,
    /// Number of bytes in `under_way` and `arrived`.
    size: usize,
    /// The sender has closed the connection. Data in flight still arrives.
    closed: bool,
    /// Once the sender has closed the connection, nothing is retransmitted.
    resets: bool,
    /// All data has arrived, and no more will come.
    ended: bool,
    /// The receiver has closed the connection.
    deaf: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

/// Delivers the data that is sent into a pipe.
async fn carry(pipe: Arc<Pipe>, from: HostId, to: HostId) {
    loop {
        let next = {
            let mut flow = pipe.state.lock();
            let next = flow.under_way.pop_front();
            if flow.deaf || (next.is_none() && flow.closed) {
                break;
            }
            next
        };
        let Some((due, bytes)) = next else {
            pipe.sent.notified().await;
            continue;
        };
        let is_held_up = due > Instant::now() + Duration::from_millis(MAX_DELAY_MS);
        if due > Instant::now() {
            sleep_until(due).await;
        }
        let stall = stall(from, to);
        if is_held_up || stall.is_some() || is_cut(from, to) {
            if let Some(stall) = stall {
                sleep(stall).await;
            }
            retransmit(from, to).await;
            let flow = pipe.state.lock();
            if flow.closed && flow.resets {
                break;
            }
        }
        let reader = {
            let mut flow = pipe.state.lock();
            flow.arrived.extend_from_slice(&bytes);
            flow.reader.take()
        };
        reader.into_iter().for_each(Waker::wake);
    }
    passage(from, to).await;
    let waiting = {
        let mut flow = pipe.state.lock();
        flow.ended = true;
        [flow.reader.take(), flow.writer.take()]
    };
    waiting.into_iter().flatten().for_each(Waker::wake);
}

/// One end of a simulated connection, with the methods of tokio's `TcpStream` that the program uses.
pub struct TcpStream {
    /// Local and remote address. Boxed, so that types that contain a connection are not larger than with real sockets.
    addresses: Box<[SocketAddr; 2]>,
    incoming: Arc<Pipe>,
    outgoing: Arc<Pipe>,
}

pub fn has_peer_closed(stream: &TcpStream) -> bool {
    stream.incoming.state.lock().ended
}

pub fn has_peer_just_closed(stream: &TcpStream) -> bool {
    has_peer_closed(stream)
}

impl TcpStream {
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addresses[0])
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addresses[1])
    }

    pub fn set_zero_linger(&self) -> io::Result<()> {
        self.outgoing.state.lock().resets = true;
        Ok(())
    }

    pub fn try_io<T>(&self, _: Interest, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        act()
    }

    pub fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        let mut flow = self.incoming.state.lock();
        let read = flow.arrived.len().min(buffer.remaining_mut());
        if read == 0 && !flow.ended && buffer.has_remaining_mut() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        buffer.put_slice(&flow.arrived[..read]);
        flow.arrived.advance(read);
        flow.size -= read;
        let writer = flow.writer.take();
        drop(flow);
        writer.into_iter().for_each(Waker::wake);
        Ok(read)
    }

    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut flow = self.outgoing.state.lock();
        if flow.deaf {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let written = bytes.len().min(WINDOW.saturating_sub(flow.size));
        if written == 0 && !bytes.is_empty() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let [from, to] = *self.addresses;
        let held_up = TAP
            .get()
            .map_or(Duration::ZERO, |watch| watch(from, to, &bytes[..written]));
        // Data must not arrive before data that was sent earlier.
        let earliest = flow.under_way.back().map_or_else(Instant::now, |(due, _)| *due);
        let due = (Instant::now() + delay() + held_up).max(earliest);
        flow.under_way
            .push_back((due, Bytes::copy_from_slice(&bytes[..written])));
        flow.size += written;
        drop(flow);
        self.outgoing.sent.notify_one();
        Ok(written)
    }

    pub async fn readable(&self) -> io::Result<()> {
        poll_fn(|cx| self.poll_readable(cx)).await;
        Ok(())
    }

    pub async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.readable().await?;
        let flow = self.incoming.state.lock();
        let length = flow.arrived.len().min(buffer.len());
        buffer[..length].copy_from_slice(&flow.arrived[..length]);
        Ok(length)
    }

    pub async fn writable(&self) -> io::Result<()> {
        poll_fn(|cx| self.poll_writable(cx)).await;
        Ok(())
    }

    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_readable(cx).map(Ok)
    }

    pub fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_writable(cx).map(Ok)
    }

    fn poll_readable(&self, cx: &Context<'_>) -> Poll<()> {
        let mut flow = self.incoming.state.lock();
        if !flow.arrived.is_empty() || flow.ended {
            return Poll::Ready(());
        }
        flow.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    fn poll_writable(&self, cx: &Context<'_>) -> Poll<()> {
        let mut flow = self.outgoing.state.lock();
        if flow.size < WINDOW || flow.deaf {
            return Poll::Ready(());
        }
        flow.writer = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for TcpStream {
    fn drop(&mut self) {
        self.outgoing.state.lock().closed = true;
        let writer = {
            let mut flow = self.incoming.state.lock();
            flow.deaf = true;
            flow.writer.take()
        };
        writer.into_iter().for_each(Waker::wake);
        self.outgoing.sent.notify_one();
        self.incoming.sent.notify_one();
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.try_read_buf(buffer) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.poll_readable(cx).map(Ok),
            read => Poll::Ready(read.map(drop)),
        }
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.try_write(bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.poll_writable(cx).map(|()| Ok(0)),
            written => Poll::Ready(written),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Connections that wait to be accepted by a listener.
#[derive(Default)]
struct AcceptQueue {
    waiting: Mutex<VecDeque<(TcpStream, SocketAddr)>>,
    knocked: Notify,
}

/// A simulated listening socket. Dropping it frees its address.
pub struct TcpListener {
    address: SocketAddr,
    backlog: Arc<AcceptQueue>,
}

impl TcpListener {
    pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
        let mut net = NET.lock();
        if net.listeners.contains_key(&address) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let backlog = Arc::new(AcceptQueue::default());
        net.listeners.insert(address, backlog.clone());
        Ok(TcpListener { address, backlog })
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            if let Some(accepted) = self.backlog.waiting.lock().pop_front() {
                return Ok(accepted);
            }
            self.backlog.knocked.notified().await;
        }
    }
}

impl Drop for TcpListener {
    fn drop(&mut self) {
        NET.lock().listeners.remove(&self.address);
    }
}

/// `host` must be an IP address, because there is no name service. While the link is cut in either direction, the call
/// waits.
pub async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let ip: IpAddr = host.parse().map_err(io::Error::other)?;
    let (from, to) = (current_host(), host_at(ip));
    sleep(delay()).await;
    passage(from, to).await;
    passage(to, from).await;
    let (backlog, own) = {
        let mut net = NET.lock();
        net.next_port = net.next_port.checked_add(1).unwrap_or(40_000);
        let backlog = net.listeners.get(&SocketAddr::new(ip, port)).cloned();
        (backlog, SocketAddr::new(address_of(from), net.next_port))
    };
    let backlog = backlog.ok_or(io::ErrorKind::ConnectionRefused)?;
    // These tasks belong to the network and not to a host, so data in flight still arrives after its sender has died.
    let (there, back) = (Arc::new(Pipe::default()), Arc::new(Pipe::default()));
    tokio::spawn(carry(there.clone(), from, to));
    tokio::spawn(carry(back.clone(), to, from));
    let theirs = TcpStream {
        addresses: Box::new([SocketAddr::new(ip, port), own]),
        incoming: there.clone(),
        outgoing: back.clone(),
    };
    backlog.waiting.lock().push_back((theirs, own));
    backlog.knocked.notify_one();
    Ok(TcpStream {
        addresses: Box::new([own, SocketAddr::new(ip, port)]),
        incoming: back,
        outgoing: there,
    })
}
