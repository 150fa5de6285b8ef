//! Slows a tool down to the rate that the user asked for.

use ottla_system::Instant;
use std::future::pending;
use std::time::Duration;
use tokio::time::sleep_until;

/// Shorter sleeps are not worth it.
const MIN_SLEEP: Duration = Duration::from_millis(2);

/// Limits the number of steps per second.
pub struct Throttle {
    began: Instant,
    /// Maximum rate. If it is negative, there is no limit. If it is 0, the tool waits forever after its first step.
    per_second: f64,
}

impl Throttle {
    pub fn new(per_second: f64) -> Throttle {
        Throttle {
            began: Instant::now(),
            per_second,
        }
    }

    /// Waits while the tool is ahead of its rate. Call this after each step, with the number of steps so far. The rate
    /// is an average since `new`, so a tool that was held up may catch up at full speed.
    pub async fn hold(&self, count: u64) {
        if self.per_second < 0.0 {
            return;
        }
        if self.per_second == 0.0 {
            return pending().await;
        }
        let wanted = Duration::try_from_secs_f64(count as f64 / self.per_second);
        let until = self.began + wanted.unwrap_or(Duration::from_secs(u32::MAX.into()));
        if until > Instant::now() + MIN_SLEEP {
            sleep_until(until).await;
        }
    }
}
