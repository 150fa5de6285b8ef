//! Records what a log should contain, and deals with losses and damage.
//!
//! - `manifest`, `roster`, `extents` and `voter_mark` are the files that the next start compares the logs with.
//! - `health` is what a replica knows about its losses. `state` holds that for an open log.
//! - `lost_end` is for a log that lacks its end. `damage` and `repair` are for losses inside it.
//! - `gaps` and `marker_check` find missed tombstones and lost transaction markers.

pub(super) mod damage;
pub(super) mod extents;
pub(super) mod gaps;
pub(super) mod health;
pub(super) mod lost_end;
pub(super) mod manifest;
pub(super) mod marker_check;
pub(super) mod repair;
pub(super) mod roster;
pub(super) mod state;
pub(super) mod voter_mark;
