//! Random pauses before locks, as on a busy machine. A debug build with `OTTLA_PAUSES=SEED` sometimes lets a thread
//! sleep before it takes a lock. So a race that needs a thread switch between two locks shows within minutes instead
//! of months. Release builds contain no code for this.

use ottla_types::seeded::SplitMix;
use std::cell::Cell;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// `None` switches the pauses off.
static SEED: LazyLock<Option<u64>> = LazyLock::new(|| std::env::var("OTTLA_PAUSES").ok()?.parse().ok());
/// Numbers the threads, so that each gets its own random sequence.
static THREADS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static RANDOM: Cell<u64> = const { Cell::new(0) };
}

/// On average, one of this many locks is delayed.
const RARITY: u64 = 1_000;
/// Maximum length of a pause in microseconds.
const MAX_PAUSE_US: u64 = 20_000;

/// Called before each lock is taken.
#[inline(always)]
pub fn maybe_pause() {
    if cfg!(debug_assertions)
        && let Some(seed) = *SEED
    {
        pause(seed);
    }
}

fn pause(seed: u64) {
    let drawn = RANDOM.get();
    let drawn = match drawn {
        // First lock of this thread.
        0 => mix(seed ^ mix(THREADS.fetch_add(1, Ordering::Relaxed))) | 1,
        drawn => mix(drawn),
    };
    RANDOM.set(drawn);
    if drawn.is_multiple_of(RARITY) {
        std::thread::sleep(Duration::from_micros((drawn >> 32) % MAX_PAUSE_US));
    }
}

/// One step of the generator splitmix64.
fn mix(number: u64) -> u64 {
    SplitMix(number).draw()
}
