//! Limits the rate at which records are replicated. As in Kafka, the rate is measured over the latest time windows.
//!
//! Pure: the clock is an argument.

use ottla_types::clock::Uptime;
use std::collections::VecDeque;

/// Rate limit from the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    pub bytes_per_second: i64,
    /// Number of time windows that count.
    pub windows: i32,
    pub window_seconds: i32,
}

impl Default for Limit {
    fn default() -> Limit {
        Limit {
            bytes_per_second: i64::MAX,
            // Kafka's defaults for `replication.quota.window.num` and `replication.quota.window.size.seconds`.
            windows: 11,
            window_seconds: 1,
        }
    }
}

impl Limit {
    fn window_ms(self) -> i64 {
        i64::from(self.window_seconds) * 1_000
    }

    /// How long copied bytes count.
    fn remembered_ms(self) -> i64 {
        i64::from(self.windows).saturating_mul(self.window_ms())
    }

    /// Time that it takes to copy this many bytes at the configured rate.
    fn milliseconds_for(self, bytes: u64) -> i64 {
        let bytes = u128::from(bytes) * 1_000;
        let rate = u128::from(self.bytes_per_second.unsigned_abs());
        match rate {
            _ if bytes == 0 => 0,
            0 => i64::MAX,
            rate => i64::try_from(bytes.div_ceil(rate)).unwrap_or(i64::MAX),
        }
    }
}

/// Counts replicated bytes and tells when the next ones may follow.
#[derive(Debug, Default)]
pub struct Quota {
    limit: Limit,
    /// Oldest window first.
    windows: VecDeque<Window>,
}

/// The bytes of one time window. A window begins with its first bytes, not at a fixed time.
#[derive(Clone, Copy, Debug)]
struct Window {
    began: Uptime,
    /// The window is forgotten once this is older than all configured windows together.
    last_copied: Uptime,
    bytes: u64,
}

impl Quota {
    /// Changes the limit. Bytes that were already counted still count.
    pub fn set_limit(&mut self, limit: Limit) {
        self.limit = limit;
    }

    /// Counts copied bytes, even if they exceed the limit.
    pub fn copied(&mut self, bytes: u64, now: Uptime) {
        let is_over = |window: &Window| now - window.began >= self.limit.window_ms();
        if self.windows.back().is_none_or(is_over) {
            let max = usize::try_from(self.limit.windows).unwrap_or(0);
            // Keeps one window more than configured, because the oldest one began before the measured time.
            while self.windows.len() > max {
                self.windows.pop_front();
            }
            self.windows.push_back(Window {
                began: now,
                last_copied: now,
                bytes: 0,
            });
        }
        if let Some(window) = self.windows.back_mut() {
            window.last_copied = now;
            window.bytes = window.bytes.saturating_add(bytes);
        }
    }

    /// The time at which more may be copied; `now` if that is possible immediately.
    pub fn free_at(&self, now: Uptime) -> Uptime {
        let remembered_ms = self.limit.remembered_ms();
        let mut bytes: u64 = self.windows.iter().map(|window| window.bytes).sum();
        let mut at = now;
        // The measured rate falls as time passes, and whenever the oldest window is dropped.
        for window in &self.windows {
            let forgotten = window.last_copied + remembered_ms;
            if forgotten > at {
                let needed = self.limit.milliseconds_for(bytes);
                let fits = if needed <= self.limit.window_ms() {
                    at
                } else {
                    at.max(window.began + needed)
                };
                if fits < forgotten {
                    return fits;
                }
                at = forgotten;
            }
            bytes -= window.bytes;
        }
        at
    }
}

/// A quota that also counts replicas which are in sync, although those never wait. If they alone exceed the rate, the
/// other replicas still get one response at long intervals. In Kafka they would get nothing at all.
#[derive(Debug, Default)]
pub struct ReplicationQuota {
    all: Quota,
    /// The start of the latest window in which replicas that are not in sync have copied, and their bytes in it.
    catch_up: Option<(Uptime, u64)>,
}

impl ReplicationQuota {
    pub fn set_limit(&mut self, limit: Limit) {
        self.all.set_limit(limit);
    }

    /// Counts copied bytes. `is_catch_up` says whether they are for a replica that is not in sync.
    pub fn copied(&mut self, bytes: u64, is_catch_up: bool, now: Uptime) {
        self.all.copied(bytes, now);
        let (began, caught_up) = self.catch_up.get_or_insert((now, 0));
        if is_catch_up {
            if now - *began >= self.all.limit.window_ms() {
                (*began, *caught_up) = (now, 0);
            }
            *caught_up = caught_up.saturating_add(bytes);
        }
    }

    /// The time at which a replica that is not in sync may copy more; `now` if that is possible immediately.
    pub fn free_at(&self, now: Uptime) -> Uptime {
        let Some((began, bytes)) = self.catch_up else {
            return now;
        };
        // This pause keeps the extra responses within the rate, and negligible if the rate is high.
        let limit = self.all.limit;
        let longest_pause = limit.remembered_ms().max(limit.milliseconds_for(bytes));
        self.all.free_at(now).min(now.max(began + longest_pause))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(bytes_per_second: i64) -> Quota {
        let mut quota = Quota::default();
        quota.set_limit(Limit {
            bytes_per_second,
            ..Limit::default()
        });
        quota
    }

    #[test]
    fn the_average_replication_rate_matches_the_configured_quota() {
        for (rate, piece) in [
            (1_000, 100),
            (1_000, 1_000),
            (1_000, 5_000),
            (50, 20),
            (1_000_000, 1 << 20),
        ] {
            let mut quota = quota(rate);
            let mut now = Uptime(7_000);
            let mut copied = 0;
            while now < Uptime(107_000) {
                quota.copied(piece, now);
                copied += piece as i64;
                now = quota.free_at(now).max(now + 1);
            }
            let allowed = rate * 100;
            let more = rate + piece as i64;
            assert!(
                (allowed - more..=allowed + allowed / 10 + more).contains(&copied),
                "{rate}, {piece}: {copied}"
            );
        }
    }

    #[test]
    fn a_replica_catches_up_slowly_even_if_those_in_sync_exceed_the_rate() {
        for (rate, expected) in [
            (10_000, vec![11, 31, 51]),
            (100_000, vec![11, 22, 33, 44, 55]),
            (0, vec![11]),
        ] {
            let (all, catch_up) = (quota(rate), None);
            let mut quota = ReplicationQuota { all, catch_up };
            let turns = (0..60).filter(|second| {
                let now = Uptime(second * 1_000);
                quota.copied(300_000, false, now);
                let is_free = quota.free_at(now) == now;
                if is_free {
                    quota.copied(200_000, true, now);
                }
                is_free
            });
            assert_eq!(Vec::from_iter(turns), expected, "{rate}");
        }
    }

    #[test]
    fn a_throttled_replica_waits_until_its_rate_has_fallen() {
        let mut quota = quota(1_000);
        let at = |milliseconds: i64| Uptime(500_000 + milliseconds);
        assert_eq!(quota.free_at(at(0)), at(0));
        quota.copied(1_000, at(0));
        assert_eq!(quota.free_at(at(0)), at(0), "what a window allows may come at once");
        quota.copied(2_000, at(10));
        assert_eq!(quota.free_at(at(10)), at(3_000));
        assert_eq!(quota.free_at(at(2_999)), at(3_000));
        assert_eq!(quota.free_at(at(3_001)), at(3_001));
        quota.copied(1_000, at(3_001));
        assert_eq!(quota.free_at(at(3_001)), at(4_000));
    }

    #[test]
    fn bytes_copied_before_all_quota_windows_do_not_count() {
        let mut quota = quota(1_000);
        quota.copied(1_000_000, Uptime(0));
        quota.copied(1_000, Uptime(5_000));
        assert_eq!(quota.free_at(Uptime(5_000)), Uptime(11_000));
        assert_eq!(quota.free_at(Uptime(100_000)), Uptime(100_000));
    }

    #[test]
    fn a_changed_replication_quota_applies_at_once() {
        let mut quota = quota(0);
        assert_eq!(quota.free_at(Uptime(0)), Uptime(0), "nothing was copied yet");
        quota.copied(10_000, Uptime(0));
        assert_eq!(quota.free_at(Uptime(0)), Uptime(11_000), "no rate is no way on");
        for (bytes_per_second, free_at) in [(1_000, 10_000), (5_000, 2_000), (10_000, 0), (i64::MAX, 0)] {
            quota.set_limit(Limit {
                bytes_per_second,
                ..Limit::default()
            });
            assert_eq!(quota.free_at(Uptime(0)), Uptime(free_at), "{bytes_per_second}");
        }
    }

    #[test]
    fn expired_quota_windows_are_removed() {
        let mut quota = quota(1);
        for second in 0..1_000 {
            quota.copied(1, Uptime(second * 1_000));
        }
        assert_eq!(quota.windows.len(), 12);
    }
}
