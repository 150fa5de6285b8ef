//! Connections from this node to other nodes, and a Kafka client for the command-line tools.
//!
//! `peers` is the lower layer: one connection, with TLS and SASL. Brokers and controllers use it directly. `client`
//! adds what an application needs: finding nodes, negotiating versions, retries, a producer and a consumer. Begin with
//! `peers::connection`. `hosting` is for the clients inside a broker: the schema registry and the web page.
#![cfg_attr(schedules, allow(dead_code))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

#[cfg(not(schedules))]
pub mod client;
pub mod hosting;
pub mod peers;
