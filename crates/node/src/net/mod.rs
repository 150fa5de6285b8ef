//! Listeners and connections: receive bytes, and send bytes and ranges of files. This module does not know what Kafka's
//! requests mean.
//!
//! Begin with `listener`, which accepts connections, and `connection`, which serves one of them and passes its frames
//! to `api`. `send` writes the responses. The other files limit connections (`connection_limits`, `pace`) and memory
//! (`budget`, `buffers`, `unread`).

pub mod budget;
pub mod buffers;
pub mod connection;
pub mod connection_limits;
mod departure;
mod later;
pub mod listener;
mod pace;
mod responses;
pub mod send;
mod unread;
