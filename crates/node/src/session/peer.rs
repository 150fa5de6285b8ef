//! The client at the other end of a connection, and what this broker remembers of it.

use crate::session::clients::Activity;
use crate::session::refused_batches::RefusedBatches;
use crate::session::telemetry::Reporter;
use ottla_decisions::metadata::Endpoint;
use ottla_system::Container;
use ottla_system::Priority;
use ottla_types::clock::milliseconds;
use ottla_types::protocol::principal::Principal;
use std::any::Any;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The client of a connection.
#[derive(Clone)]
pub struct Peer {
    pub address: SocketAddr,
    /// Name of the listener that accepted the connection. It decides which endpoints of brokers the client is told.
    pub listener: Arc<str>,
    /// `User:ANONYMOUS` until the client has authenticated with SASL or a certificate.
    pub principal: Principal,
    /// Whether the client is connected to a listener of the controller.
    pub controller: bool,
    /// Whether a broker has forwarded the request of this client, after the checks that only the broker can make.
    pub forwarded: bool,
    /// How long the connection will be muted after the current response, in milliseconds.
    muted_ms: Arc<AtomicI32>,
    /// Whether the current request is exempt from the request quota.
    exempt: Arc<AtomicBool>,
    /// Whether the current request is the fetch of a follower. Those have request times of their own.
    follower_fetch: Arc<AtomicBool>,
    /// Whether any request of this connection was the fetch of a follower.
    is_follower: Arc<AtomicBool>,
    /// State of this client's telemetry.
    pub reporter: Arc<Reporter>,
    /// The traffic of this connection.
    pub activity: Arc<Activity>,
    /// The batches that this client will send again.
    pub refused_batches: Arc<RefusedBatches>,
    /// Values of handlers, one for each type. They are dropped when the connection ends.
    kept: Arc<[OnceLock<Box<dyn Any + Send + Sync>>; 3]>,
    /// The endpoint that this client is told for this broker, if it differs from the registered one.
    pub advertised: Option<Endpoint>,
}

impl Peer {
    /// A client on a listener without authentication.
    pub fn new(address: SocketAddr, listener: Arc<str>, controller: bool) -> Peer {
        Peer {
            // A socket for both address families reports an IPv4 client as `::ffff:a.b.c.d`. ACLs and quotas need the
            // plain address.
            address: SocketAddr::new(address.ip().to_canonical(), address.port()),
            listener,
            principal: Principal::anonymous(),
            controller,
            forwarded: false,
            muted_ms: Arc::default(),
            exempt: Arc::default(),
            follower_fetch: Arc::default(),
            is_follower: Arc::default(),
            reporter: Arc::default(),
            activity: Arc::new(Activity::new(address.ip().to_canonical())),
            refused_batches: Arc::default(),
            kept: Arc::default(),
            advertised: None,
        }
    }

    /// Sets the name of an authenticated client.
    pub fn authenticated(&mut self, name: &str) {
        self.principal = Principal {
            name: name.into(),
            ..Principal::anonymous()
        };
    }

    /// The same client after it has authenticated as `principal`.
    pub fn named(&self, principal: Principal) -> Peer {
        Peer {
            principal,
            ..self.clone()
        }
    }

    /// The value of this type that the connection keeps. The first call creates it. `None` if there is no room for it.
    pub fn kept<T: Any + Send + Sync>(&self, create: impl FnOnce() -> T) -> Option<&T> {
        let slot = self
            .kept
            .iter()
            .find(|slot| slot.get().is_none_or(|value| value.is::<T>()))?;
        slot.get_or_init(|| Box::new(create())).downcast_ref()
    }

    /// Exempts the current request from the request quota, because the quota must not slow down replication.
    pub fn exempt(&self) {
        self.exempt.store(true, Ordering::Relaxed);
    }

    /// Whether the last request was exempt. This resets the flag.
    pub fn was_exempt(&self) -> bool {
        self.exempt.load(Ordering::Relaxed) && self.exempt.swap(false, Ordering::Relaxed)
    }

    /// Notes that the current request is the fetch of a follower.
    pub fn note_follower_fetch(&self) {
        self.follower_fetch.store(true, Ordering::Relaxed);
        self.is_follower.store(true, Ordering::Relaxed);
    }

    /// The priority with which records for this connection are read from a disk.
    pub fn read_priority(&self) -> Priority {
        if self.is_follower.load(Ordering::Relaxed) {
            Priority::Follower
        } else {
            Priority::Consumer
        }
    }

    /// Whether the last request was the fetch of a follower. This resets the flag.
    pub fn was_follower_fetch(&self) -> bool {
        self.follower_fetch.load(Ordering::Relaxed) && self.follower_fetch.swap(false, Ordering::Relaxed)
    }

    /// Mutes the connection after the current response, because the client has exceeded a quota.
    pub fn mute(&self, milliseconds: i32) {
        if milliseconds > 0 {
            self.muted_ms.fetch_max(milliseconds, Ordering::Relaxed);
        }
    }

    /// How long the connection will be muted, in milliseconds.
    pub fn muted_ms(&self) -> i32 {
        self.muted_ms.load(Ordering::Relaxed)
    }

    /// Returns how long to mute the connection now. This resets the time.
    pub fn silence(&self) -> Duration {
        milliseconds(self.muted_ms.swap(0, Ordering::Relaxed))
    }

    /// Tells the client that this broker has the address that the client connected to. If this broker runs in a
    /// container and the client does not, the client came through a mapped port and is told `localhost`.
    pub fn advertise_connected_address(&mut self, address: SocketAddr, container: Option<&Container>) {
        let is_outside = container.is_some_and(|container| container.is_outside(self.address.ip()));
        let host = if is_outside {
            "localhost".to_owned()
        } else {
            address.ip().to_canonical().to_string()
        };
        self.advertise(&host, address.port());
    }

    /// Sets the address that this client is told for this broker.
    pub fn advertise(&mut self, host: &str, port: u16) {
        self.advertised = Some(Endpoint {
            listener: (*self.listener).into(),
            host: host.into(),
            port,
            security_protocol: 0,
        });
    }
}

/// The connections of one listener, for metrics.
pub struct ListenerCounts {
    pub listener: Arc<str>,
    pub open: usize,
    /// How many have arrived while the listener or the node was full.
    pub over_limit: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> u32 {
        u32::from_ne_bytes(text.parse::<std::net::Ipv4Addr>().unwrap().octets())
    }

    #[test]
    fn advertised_address_is_the_one_used_or_localhost_from_outside_a_container() {
        let routes = format!("\neth0 {:08x} 0 1 0 0 0 {:08x}", ip("10.0.0.0"), ip("255.0.0.0"));
        let container = Container::of(&routes).unwrap();
        for (from, to, advertised) in [
            ("10.0.0.3:40000", "10.0.0.2:9092", "10.0.0.2"),
            ("[::ffff:10.0.0.9]:40000", "[::ffff:10.0.0.1]:9092", "10.0.0.1"),
            ("[fd00::2]:40000", "[fd00::1]:9092", "fd00::1"),
            ("[::ffff:192.168.1.1]:40000", "10.0.0.2:9092", "localhost"),
        ] {
            let mut peer = Peer::new(from.parse().unwrap(), "PLAINTEXT".into(), false);
            peer.advertise_connected_address(to.parse().unwrap(), Some(&container));
            let endpoint = peer.advertised.unwrap();
            assert_eq!((endpoint.host.as_str(), endpoint.port), (advertised, 9092), "{from}");
        }
    }
}
