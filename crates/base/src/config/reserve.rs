//! The free space of a log dir that producers cannot use. `ottla doctor` must come to the same figure as the broker.

pub const RESERVED_BYTES: &str = "ottla.log.dir.reserved.bytes";

/// 1 % of the disk, between 32 MiB and 1 GiB, but at most an eighth.
pub fn default_reserve(total: u64) -> u64 {
    (total / 100).clamp(32 << 20, 1 << 30).min(total / 8)
}
