//! Requests to other nodes: brokers and controllers.
//!
//! `connection` frames requests and responses. `entrance` opens a connection with the TLS and the SASL `login` of a
//! listener. `broker` combines them for requests to another broker, and `kept` holds a connection between requests.

pub mod broker;
pub mod connection;
pub mod entrance;
pub mod kept;
pub(crate) mod login;
