//! A listening socket and the connections that it accepted.
//!
//! `serve` is the task of one listener. It checks each new connection against the rate limit of its address and then
//! against the connection limits, and starts a task for it. While the listener is full, no further connections are
//! accepted, and clients wait in the kernel's queue, unless other brokers may be among them (`overflow.rs`). The socket
//! stays open in any case, because other nodes take a refused connection for the end of this process.

use crate::logging::audit::{AuditEvent, audit};
use crate::net::budget::{Budget, DefaultBudgets};
use crate::net::buffers::Buffers;
use crate::net::connection::{Connection, Limits};
use crate::net::connection_limits::{Admission, Quotas};
use crate::net::note_closed;
use crate::net::overflow;
use crate::services::Services;
use crate::session::logins::Outcome;
use crate::session::peer::Peer;
use ottla_security::tls;
use ottla_system::locks::Mutex;
use ottla_system::{Container, Instant, Tasks, TcpListener, TcpStream, Turns, yield_briefly};
use ottla_tls::Stream;
use ottla_types::protocol::client_event::ClientEventKind;
use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{debug, warn};

/// Pause after a failed accept. Most often there are no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// Each problem is logged at most once in this time.
const SILENCE: Duration = Duration::from_secs(60);

/// If the listener has more connections than this, one beyond the rate limit is closed at once instead of after a
/// delay.
const MAX_HELD: usize = 1_000;

/// Time limit for a TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(30);

/// If other tasks keep the thread for longer than this after a connection was accepted, the next `MAX_AT_ONCE`
/// connections are accepted without letting them run in between. Otherwise a thousand new clients would wait for a
/// thousand turns of each connected client.
const BUSY: Duration = Duration::from_millis(1);
/// See `BUSY`.
const MAX_AT_ONCE: usize = 64;

/// A listener, with the limits for its connections.
pub struct Listener {
    pub name: Arc<str>,
    /// Whether this is the controller's listener, which serves other requests.
    pub controller: bool,
    /// Whether it speaks TLS.
    pub secure: bool,
    pub refused: Arc<Refused>,
    pub turns: Arc<Turns>,
    /// Whether clients have to authenticate with SASL.
    pub authenticates: bool,
    /// Whether clients are told the address that they connected to instead of the advertised one
    /// (`BrokerConfig::answers_anywhere`).
    pub anywhere: bool,
    /// The container that this process runs in, if any.
    pub container: Option<Container>,
    pub limits: Limits,
    pub quotas: Arc<Quotas>,
    pub budget: Option<Budget>,
    pub default_budgets: Option<Arc<DefaultBudgets>>,
}

/// A connection that was accepted and is within the limits, before any TLS handshake.
struct AcceptedClient {
    stream: TcpStream,
    peer: Peer,
    place: Admission,
}

/// The task of one connection: the TLS handshake if there is one, then requests until either side closes.
async fn serve_connection(
    accepted: AcceptedClient,
    listener: Arc<Listener>,
    services: Arc<Services>,
    buffers: Arc<Buffers>,
) {
    let AcceptedClient {
        stream,
        mut peer,
        place,
    } = accepted;
    if let Admission::Over(slot) = &place {
        let mut first_byte = [0];
        tokio::select! {
            _ = timeout(listener.limits.idle, stream.peek(&mut first_byte)) => {}
            () = slot.taken_back() => return,
        }
        slot.keep_for(Some(overflow::FIRST_REQUEST));
    }
    let entered = tokio::select! {
        biased;
        entered = enter(stream, &mut peer, &listener, &services, place.timeout(HANDSHAKE)) => entered,
        () = place.taken_back() => None,
    };
    let Some(stream) = entered else { return };
    if !listener.authenticates {
        services.security.logins.count(&listener.name, Outcome::Successful);
    }
    let connection = Connection {
        stream: Arc::new(stream),
        peer: Arc::new(peer),
        services: services.clone(),
        buffers,
        budget: listener.budget.clone(),
        default_budgets: listener.default_budgets.clone(),
        limits: listener.limits,
        place,
        authenticates: listener.authenticates,
        turns: listener.turns.clone(),
    };
    let clients = &services.request_log.clients;
    let _tracked = (!listener.controller).then(|| clients.track(connection.peer.activity.clone()));
    let open = &services.process.connections;
    let stream = Arc::downgrade(&connection.stream);
    open.track(stream, !listener.controller, pin!(connection.serve(&listener.quotas)))
        .await;
}

/// Accepts until `stop` changes, then ends all connections.
pub async fn serve(
    socket: TcpListener,
    listener: Arc<Listener>,
    services: Arc<Services>,
    buffers: Arc<Buffers>,
    mut stop: watch::Receiver<bool>,
) {
    // `told` is when a failed accept was last logged. `at_once` counts the connections that are still accepted without
    // yielding.
    let mut connections = Tasks::new();
    let mut told = None;
    let mut at_once = 0;
    let may_be_broker = || serves_brokers(&listener, &services);
    loop {
        let accepted = tokio::select! {
            accepted = socket.accept() => accepted,
            Some(_) = connections.join_next() => continue,
            _ = stop.wait_for(|stopping| *stopping) => break,
        };
        // A finished connection keeps its memory until it is joined. The `select!` above joins one at a time, which is
        // too slow if many clients come and go.
        while connections.try_join_next().is_some() {}
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                if told.is_none_or(|told: Instant| told.elapsed() > SILENCE) {
                    warn!(listener = %listener.name, "cannot accept connections: {error}");
                    told = Some(Instant::now());
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let mut peer = Peer::new(address, listener.name.clone(), listener.controller);
        if let Some(pause) = services.security.usage.too_often(peer.address.ip()) {
            let reason = "its address exceeds the quota connection_creation_rate";
            note_closed(&services, &peer, ClientEventKind::Disconnected, reason);
            // Hold the connection for a while before it is closed: a client that is refused at once reconnects at once.
            if connections.len() < MAX_HELD.min(listener.quotas.beside()) {
                connections.spawn(async move {
                    tokio::time::sleep(pause).await;
                    drop(stream);
                });
            }
            continue;
        }
        let place = tokio::select! {
            place = listener.quotas.admit(&listener.name, peer.address.ip(), may_be_broker) => place,
            _ = stop.wait_for(|stopping| *stopping) => break,
        };
        let Some(place) = place else {
            let reason = "its address has reached max.connections.per.ip";
            note_closed(&services, &peer, ClientEventKind::Disconnected, reason);
            continue;
        };
        choose_advertised_address(&mut peer, &stream, &listener, &services);
        let listener = listener.clone();
        let services = services.clone();
        let buffers = buffers.clone();
        let descriptor = services.partitions.replica_manager.dirs.pool.reserve();
        let accepted = AcceptedClient { stream, peer, place };
        connections.spawn(async move {
            serve_connection(accepted, listener, services, buffers).await;
            drop(descriptor);
        });
        // The connection starts on this thread. If many clients connect at once, waking another thread for each costs
        // more than serving them.
        if at_once > 0 {
            at_once -= 1;
            continue;
        }
        let others = Instant::now();
        yield_briefly().await;
        if others.elapsed() > BUSY {
            at_once = MAX_AT_ONCE;
        }
    }
    drop(socket); // Clients that are disconnected now must not be able to connect again.
    connections.shutdown().await;
}

/// Sets the address that this client is told for this broker, if it differs from the registered one.
fn choose_advertised_address(peer: &mut Peer, stream: &TcpStream, listener: &Listener, services: &Services) {
    if let Some(own_address) = stream.local_addr().ok().filter(|_| listener.anywhere) {
        peer.advertise_connected_address(own_address, listener.container.as_ref());
    }
    if let Some((host, port)) = services.metadata.config().dynamic_advertised_address(&listener.name) {
        peer.advertise(host, port);
    }
}

/// Whether other brokers connect to this listener.
fn serves_brokers(listener: &Listener, services: &Services) -> bool {
    let metadata = &services.metadata;
    *listener.name == *metadata.config().inter_broker_listener && metadata.image().brokers().nth(1).is_some()
}

/// Performs the TLS handshake, if the listener uses TLS. The certificate of the client may determine its principal.
async fn enter(
    socket: TcpStream,
    peer: &mut Peer,
    listener: &Listener,
    services: &Services,
    time_limit: Duration,
) -> Option<Stream> {
    if !listener.secure {
        return Some(Stream::Plain(socket));
    }
    let entering = async {
        let config = services.metadata.config();
        let secured = tls::listener_keys(&config, &listener.name);
        let secured = secured.ok_or_else(|| io::Error::other("its TLS keys have not been loaded"))?;
        let (stream, shown) = secured.accept(socket).await?;
        // With SASL the client's name comes from its login. As in Kafka, no mapping rule has to fit the certificate
        // then.
        if !listener.authenticates {
            peer.authenticated(&secured.principal(shown)?);
            audit_handshake(services, peer, None);
        }
        Ok(stream)
    };
    let time_limit = time_limit.min(listener.limits.idle);
    // Boxed, so that the futures of connections without TLS stay small.
    let entered = timeout(time_limit, Box::pin(entering)).await;
    let entered =
        entered.unwrap_or_else(|_| Err(io::Error::other("the client has not finished the handshake in time")));
    let refused = |error: &io::Error| {
        // Port scans and health checks disconnect without sending anything. They are not logged.
        let gone = [
            io::ErrorKind::UnexpectedEof,
            io::ErrorKind::ConnectionReset,
            io::ErrorKind::NotConnected,
        ];
        let gone = gone.contains(&error.kind());
        if !gone {
            services.security.logins.count(&listener.name, Outcome::Failed);
            audit_handshake(services, peer, Some(error));
            let reason = format!("the TLS handshake failed: {error}");
            note_closed(services, peer, ClientEventKind::AuthenticationFailed, &reason);
        }
        if !gone && listener.refused.should_log(peer.address.ip(), error.to_string()) {
            warn!(peer = %peer.address, listener = %peer.listener, "closing: the TLS handshake failed: {error}")
        } else {
            debug!(peer = %peer.address, "closing: the TLS handshake failed: {error}")
        }
    };
    entered.inspect_err(refused).ok()
}

fn audit_handshake(services: &Services, peer: &Peer, error: Option<&io::Error>) {
    audit!(
        services.process.audit_log,
        AuditEvent::of_authentication(error.is_none()),
        principal = error.is_none().then(|| peer.principal.to_string()),
        address = peer.address.ip(),
        listener = &*peer.listener,
        mechanism = "TLS",
        reason = error.map(io::Error::to_string)
    );
}

/// Maximum number of refusals that are logged within `SILENCE`, because strangers can cause any number of them.
const MAX_LOGGED: usize = 100;

/// Addresses that were refused recently, with the reason and the time of the log line. Clients may reconnect many times
/// a second, and each reason is logged once.
#[derive(Default)]
pub struct Refused(Mutex<VecDeque<(IpAddr, String, Instant)>>);

impl Refused {
    /// Whether to log this refusal. If so, it is remembered, and the same one is not logged again within `SILENCE`.
    pub fn should_log(&self, address: IpAddr, reason: String) -> bool {
        let mut told = self.0.lock();
        while told.front().is_some_and(|(_, _, since)| since.elapsed() >= SILENCE) {
            told.pop_front();
        }
        let should_log =
            told.len() < MAX_LOGGED && !told.iter().any(|(known, why, _)| (*known, why) == (address, &reason));
        if should_log {
            told.push_back((address, reason, Instant::now()));
        }
        should_log
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_log_lines_about_refused_connections_is_limited() {
        let refused = Refused::default();
        let address = IpAddr::from([127, 0, 0, 1]);
        let told = (0..1000).filter(|number: &i32| refused.should_log(address, number.to_string()));
        assert_eq!(told.count(), MAX_LOGGED);
    }
}
