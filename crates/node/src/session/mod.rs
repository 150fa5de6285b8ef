//! The client at the other end of a connection: who it is, what it may do, and how much of this node it may use.
//!
//! Begin with `peer`, which lives as long as the connection, and `context`, which a handler gets with each request.
//! `access` and `throttle` add methods to that `Context`, for ACLs and for quotas.

pub mod access;
pub mod authentication;
pub mod context;
pub mod logins;
pub mod memory;
pub mod outcome;
pub mod peer;
pub mod telemetry;
pub mod throttle;
pub mod users;
