//! The cluster's metadata log, either led by this node or followed from another one, and requests to its leader.
//!
//! A decision of the controller is applied and flushed before it becomes visible to anyone.
//!
//! A controller leads the log: begin with `active_controller`. `deciding` runs its decisions, `metadata_store` writes
//! them, and `serving` answers the nodes that fetch them.
//!
//! A node that is only a broker follows the log: `remote_log` fetches it into `observer_store`, and `remote_controller`
//! sends requests to the controller.
//!
//! Both sides implement `metadata_log::MetadataLog`, from which `observer` builds the image that the node works with.

pub mod active_controller;
pub(crate) mod controller_channel;
mod controller_peer;
mod controller_tasks;
mod deciding;
mod drafts;
pub mod leader;
mod metadata_files;
mod metadata_loading;
pub mod metadata_log;
pub mod metadata_store;
pub mod observer;
mod observer_store;
pub mod remote_controller;
pub mod remote_log;
pub mod serving;
mod snapshots;
mod tail;
#[cfg(test)]
pub(crate) mod testing;
