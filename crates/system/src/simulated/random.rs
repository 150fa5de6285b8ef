//! Random numbers of a simulation. They depend only on the seed.

use crate::locks::Mutex;
use ottla_types::seeded::SplitMix;

static STATE: Mutex<SplitMix> = Mutex::new(SplitMix(0));

/// Restarts the sequence. A simulation calls this before anything else draws a number.
pub fn begin(seed: u64) {
    *STATE.lock() = SplitMix(seed);
}

/// The next random number. The generator is SplitMix64, which works with every seed.
pub fn next() -> u64 {
    STATE.lock().draw()
}

/// A random number below `end`, which must not be zero.
pub fn below(end: u64) -> u64 {
    next() % end
}

/// True with a probability of 1 in `times`.
pub fn once_in(times: u64) -> bool {
    below(times) == 0
}

pub fn fill(bytes: &mut [u8]) {
    for part in bytes.chunks_mut(8) {
        part.copy_from_slice(&next().to_le_bytes()[..part.len()]);
    }
}
