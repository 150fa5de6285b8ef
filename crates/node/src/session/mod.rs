//! The client at the other end of a connection: who it is, what it may do, and how much of this node it may use.
//!
//! Begin with `peer`, which lives as long as the connection, and `context`, which a handler gets with each request.
//! `access` and `throttle` add methods to that `Context`, for ACLs and for quotas. `clients` remembers the traffic and
//! the errors of each client.

pub(crate) mod access;
pub(crate) mod answer;
pub(crate) mod authentication;
pub(crate) mod clients;
pub(crate) mod connections;
pub(crate) mod context;
#[cfg(feature = "gssapi")]
mod kerberos;
pub(crate) mod logins;
pub(crate) mod memory;
pub(crate) mod outcome;
pub(crate) mod peer;
pub(crate) mod recent_warnings;
pub(crate) mod refused_batches;
pub(crate) mod request_log;
pub(crate) mod request_times;
pub(crate) mod stale_requests;
pub(crate) mod telemetry;
pub(crate) mod throttle;
pub mod unread;
pub(crate) mod users;
