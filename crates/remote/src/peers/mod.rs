//! Requests to other nodes: brokers and controllers.

pub mod broker;
pub mod connection;
pub mod entrance;
pub mod kept;
pub mod login;
