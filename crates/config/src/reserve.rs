//! The free space of a log dir that producers cannot use. `ottla doctor` must come to the same figure as the broker.

pub const RESERVED_BYTES: &str = "ottla.log.dir.reserved.bytes";

/// 1 % of the disk, between 32 MiB and 1 GiB, but at most an eighth.
pub fn default_reserve(total: u64) -> u64 {
    (total / 100).clamp(32 << 20, 1 << 30).min(total / 8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_reserve_suits_small_and_large_disks() {
        for (total_mib, reserve_mib) in [
            (64, 8),
            (1_000, 32),
            (20_000, 200),
            (500_000, 1_024),
            (4_000_000, 1_024),
        ] {
            assert_eq!(default_reserve(total_mib << 20), reserve_mib << 20, "{total_mib}");
        }
    }
}
