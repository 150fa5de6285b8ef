//! The network between the nodes of a test cluster. All traffic passes through here, and is held back while a node is
//! isolated.
//!
//! Connections stay open, as with an unplugged cable: nothing arrives, and what was on its way is delivered after the
//! repair.
//!
//! Each node advertises the port of a proxy (`Proxy`) to the other nodes. The proxy knows the node behind it, and
//! learns the calling node from the client id in the first request. Clients connect to the brokers directly.

use ottla_system as system;
use ottla_system::{SocketOptions, TcpListener, TcpStream};
use ottla_types::NodeId;
use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// All nodes run on this machine.
pub const HOST: &str = "127.0.0.1";

/// Maximum time that data is held back. After that, all requests have timed out.
const MAX_ISOLATION: Duration = Duration::from_secs(60);
/// Length of a request header before the client id: size, API key, version and correlation id.
const BEFORE_CLIENT_ID: usize = 14;
/// Size of the buffer that each direction of a connection copies through.
const PIECE: usize = 64 << 10;
/// Pause after a failed `accept`, for example when no file descriptor is free.
const AFTER_A_FAILURE: Duration = Duration::from_millis(100);

/// The address at which a node listens at the moment. The proxy forwards new connections to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeAddress {
    /// The process has started and will soon report its port. New connections wait for that.
    Coming,
    Port(u16),
    /// The process does not run: connections are refused.
    Nowhere,
}

/// The network of the cluster. Remembers which nodes are isolated.
#[derive(Default)]
pub struct Links {
    isolated: watch::Sender<BTreeSet<NodeId>>,
}

/// A proxy in front of a node. Its port stays the same, even if the node listens on another port after a restart.
pub struct Proxy {
    /// The port that the node advertises to the other nodes.
    pub port: u16,
    /// Where the proxy forwards to. `Member` updates it whenever the node starts or is killed.
    pub place: Arc<watch::Sender<NodeAddress>>,
}

impl Links {
    /// Opens the proxy of a node on a free port. It accepts connections in a task of its own, for as long as the
    /// runtime lives.
    pub fn proxy_of(&self, node: NodeId) -> io::Result<Proxy> {
        let options = SocketOptions {
            backlog: 128,
            send_buffer: None,
            receive_buffer: None,
        };
        let socket = system::bind((Ipv4Addr::LOCALHOST, 0).into(), options)?;
        let port = socket.local_addr()?.port();
        let place = Arc::new(watch::Sender::new(NodeAddress::Nowhere));
        let route = Route {
            to: node,
            place: place.subscribe(),
            isolated: self.isolated.subscribe(),
        };
        system::spawn(serve(socket, route));
        Ok(Proxy { port, place })
    }

    /// Holds back all traffic from and to a node, also on connections that are already open.
    pub fn isolate(&self, node: NodeId) {
        self.isolated.send_if_modified(|isolated| isolated.insert(node));
    }

    /// Ends the isolation of a node. Data that was held back is delivered now, unless its connection has timed out.
    pub fn heal(&self, node: NodeId) {
        self.isolated.send_if_modified(|isolated| isolated.remove(&node));
    }

    pub fn is_isolated(&self, node: NodeId) -> bool {
        self.isolated.borrow().contains(&node)
    }
}

/// Accepts the connections to one proxy, and forwards each in a task of its own.
async fn serve(socket: TcpListener, route: Route) {
    loop {
        match socket.accept().await {
            // Ignore the result of `carry`: either side may close the connection at any time.
            Ok((near, _)) => drop(system::spawn(carry(near, route.clone()))),
            Err(_) => sleep(AFTER_A_FAILURE).await,
        }
    }
}

/// The route to a node: its current address, and the isolated nodes.
#[derive(Clone)]
struct Route {
    to: NodeId,
    place: watch::Receiver<NodeAddress>,
    isolated: watch::Receiver<BTreeSet<NodeId>>,
}

impl Route {
    /// Waits until neither the calling node nor this one is isolated, but at most for `MAX_ISOLATION`.
    async fn open(&mut self, from: Option<NodeId>) -> io::Result<()> {
        let ends = [from, Some(self.to)];
        let is_open = |isolated: &BTreeSet<NodeId>| !ends.iter().flatten().any(|end| isolated.contains(end));
        match timeout(MAX_ISOLATION, self.isolated.wait_for(is_open)).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    /// Connects to the node behind the proxy. If its process is starting, waits until it has reported its port.
    async fn connect(&mut self) -> io::Result<TcpStream> {
        let place = self.place.wait_for(|place| *place != NodeAddress::Coming).await;
        let place = place.map(|place| *place);
        match place {
            Ok(NodeAddress::Port(port)) => system::connect(HOST, port).await,
            _ => Err(io::ErrorKind::ConnectionRefused.into()),
        }
    }
}

/// Forwards one connection in both directions, until either side closes it. `near` is the caller's side.
async fn carry(mut near: TcpStream, mut route: Route) -> io::Result<()> {
    let header = read_header(&mut near).await?;
    let from = node_of(&header);
    route.open(from).await?;
    let mut far = route.connect().await?;
    // The bytes that were read to identify the caller belong to its first request.
    far.write_all(&header).await?;
    let (near_in, near_out) = split(near);
    let (far_in, far_out) = split(far);
    tokio::select! {
        ended = pump(near_in, far_out, route.clone(), from) => ended,
        ended = pump(far_in, near_out, route, from) => ended,
    }
}

/// Copies one direction of a connection. Each piece waits while one of the two nodes is isolated.
async fn pump(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut route: Route,
    caller: Option<NodeId>,
) -> io::Result<()> {
    let mut piece = vec![0; PIECE];
    loop {
        let read = from.read(&mut piece).await?;
        // The end of a connection is held back like data, as with an unplugged cable.
        route.open(caller).await?;
        match piece.get(..read) {
            Some([]) | None => return Ok(()),
            Some(piece) => to.write_all(piece).await?,
        }
    }
}

/// Reads the first request up to its client id, which tells which node is calling.
async fn read_header(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut header = vec![0; BEFORE_CLIENT_ID];
    stream.read_exact(&mut header).await?;
    let length = match header[..] {
        [.., high, low] => i16::from_be_bytes([high, low]),
        _ => 0,
    };
    // A negative length means that the client id is null.
    let length = usize::try_from(length).unwrap_or(0);
    header.resize(BEFORE_CLIENT_ID + length, 0);
    stream.read_exact(&mut header[BEFORE_CLIENT_ID..]).await?;
    Ok(header)
}

/// Returns the calling node, according to its client id. `None` for tools, which may ask a controller, too.
fn node_of(header: &[u8]) -> Option<NodeId> {
    let client_id = std::str::from_utf8(header.get(BEFORE_CLIENT_ID..)?).ok()?;
    // Nodes use client ids like `7`, `raft-client-7` or `broker-7-fetcher-0`.
    let prefixes = ["raft-client-", "broker-", ""];
    let rest = prefixes.iter().find_map(|prefix| client_id.strip_prefix(prefix))?;
    rest.split('-').next()?.parse().ok()
}
