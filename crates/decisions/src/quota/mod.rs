//! Client quotas: how much clients may use, and how long they are delayed if they use more. The clock is an argument,
//! so there is no I/O.
//!
//! Begin with `clients.rs`, which finds a client's quota and keeps its usage. Rates are measured by `samples.rs`,
//! except for the creation and deletion of partitions, which uses the token bucket in `bucket.rs`.

pub mod bucket;
pub mod clients;
pub mod samples;

/// The time over which a rate is measured: a number of windows and the length of each. For client quotas they come from
/// `quota.window.num` and `quota.window.size.seconds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Windows {
    pub count: usize,
    pub length_ms: i64,
}

impl Windows {
    pub fn new(count: i32, seconds: i32) -> Windows {
        Windows {
            count: usize::try_from(count).unwrap_or(1).max(1),
            length_ms: i64::from(seconds.max(1)) * 1_000,
        }
    }
}
