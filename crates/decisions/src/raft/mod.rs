//! The metadata quorum (KRaft): its persistent state, the records that start an epoch, the snapshot format, and the
//! state machines of its nodes.
//!
//! This module contains only formats and decisions. It does not access files or sockets.
//!
//! `replica/` is the whole protocol: a node that can vote, lead, follow and observe. Its front page describes how to
//! use it.
//!
//! An observer is a node that copies the metadata log without being a voter, as every broker does. `observers.rs` is
//! the leader's view of them.

pub mod entries;
pub mod epoch;
pub mod forming;
pub mod observers;
pub mod quorum_state;
pub mod replica;
pub mod requests;
pub mod snapshot;
