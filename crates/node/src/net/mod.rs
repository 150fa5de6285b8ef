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
