//! Requests to other nodes: brokers and controllers.
//!
//! `connection` frames requests and responses. `security` opens a connection with the TLS and the SASL `login` of a
//! listener. `broker` combines them for requests to another broker, and `cached_connection` holds a connection between
//! requests.

pub mod broker;
pub mod cached_connection;
pub mod connection;
pub(crate) mod login;
pub mod security;
