//! The client at the other end of a connection: who it is, what it may do, and how much of this node it may use.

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
