//! Listeners and connections: receive bytes, and send bytes and ranges of files. This module does not know what Kafka's
//! requests mean.
//!
//! Begin with `listener`, which accepts connections, and `connection`, which serves one of them and passes its frames
//! to `api`. `send` writes the responses. The other files limit connections (`connection_limits`, `connection_rate`)
//! and memory (`budget`, `buffers`).

pub mod budget;
pub mod buffers;
pub mod connection;
pub mod connection_limits;
mod connection_rate;
mod disconnect;
pub mod empty_node;
pub mod listener;
mod overflow;
mod pending_responses;
mod responses;
pub mod send;

use crate::services::Services;
use crate::session::clients::event;
use crate::session::peer::Peer;
use ottla_system::Instant;
use ottla_types::protocol::client_event::ClientEventKind;

/// Remembers why this broker has closed a connection. If the client has sent no request, only its address is known.
fn note_closed(services: &Services, peer: &Peer, kind: ClientEventKind, reason: &str) {
    let clients = &services.request_log.clients;
    clients.note_event(peer.activity.name(), event(kind, reason), Instant::now());
}
