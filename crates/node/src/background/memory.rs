//! Returns memory to the operating system that a few large requests have needed for a short time.
//!
//! The allocator keeps freed memory for later use. So this task compares what the process holds with the least that it
//! has ever held. If the difference is large, it asks the allocator to release what is unused.

use ottla_system::{give_back_memory, held_memory, memory_budget, spawn_blocking};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Interval between two rounds.
const EVERY: Duration = Duration::from_secs(5);
/// The attempt is made only if more memory than this seems unused.
const MARGIN: usize = 64 << 20;
/// Maximum number of rounds between two attempts, if earlier ones have freed little memory.
const MAX_ROUNDS: u32 = 12;

/// Decides when to try.
struct Attempts {
    /// The least memory that this process has held.
    min: usize,
    /// Rounds to wait after an attempt.
    pause: u32,
    /// Rounds that are left until the next attempt.
    left: u32,
}

impl Attempts {
    fn new(held: usize) -> Attempts {
        Attempts {
            min: held,
            pause: 0,
            left: 0,
        }
    }

    /// Counts a round, and returns whether to try now. `held` is the memory of the process in bytes.
    fn is_due(&mut self, held: usize) -> bool {
        self.min = self.min.min(held);
        self.left = self.left.saturating_sub(1);
        self.left == 0 && held - self.min > memory_budget(MARGIN)
    }

    /// Notes the result of an attempt. If it has freed little, the memory is really in use, and the pause doubles.
    fn tried(&mut self, before: usize, after: usize) {
        self.pause = if before.saturating_sub(after) > MARGIN / 4 {
            0
        } else {
            (2 * self.pause).clamp(1, MAX_ROUNDS)
        };
        self.left = self.pause + 1;
    }
}

/// Runs until `stop` changes, or ends early if the memory of the process cannot be measured on this system.
pub async fn run(mut stop: watch::Receiver<bool>) {
    // Measured at once, because large requests may arrive before the first round.
    let Some(at_start) = held_memory() else { return };
    let mut attempts = Attempts::new(at_start);
    while timeout(EVERY, stop.wait_for(|stopping| *stopping)).await.is_err() {
        let Some(held) = held_memory() else { return };
        if attempts.is_due(held) {
            let _ = spawn_blocking(give_back_memory).await;
            attempts.tried(held, held_memory().unwrap_or(held));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_to_free_memory_become_rarer_if_they_free_nothing() {
        let mut attempts = Attempts::new(MARGIN);
        assert!(!attempts.is_due(MARGIN) && !attempts.is_due(2 * MARGIN));
        let held = 10 * MARGIN;
        let mut tries = Vec::new();
        for round in 0..60 {
            if attempts.is_due(held) {
                tries.push(round);
                attempts.tried(held, held);
            }
        }
        assert_eq!(tries, [0, 2, 5, 10, 19, 32, 45, 58]);
        attempts.tried(held, 2 * MARGIN);
        assert!(!attempts.is_due(2 * MARGIN));
        assert!(attempts.is_due(held), "what was free once is soon tried again");
    }
}
