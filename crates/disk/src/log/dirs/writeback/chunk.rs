//! Finds how many bytes a log should collect before they are written.
//!
//! Small chunks keep the backlog short, but a disk with few operations per second needs large ones to reach its rate.
//! So a saturated disk now and then gets pieces of half the usual size. If that slows it down, chunks double.

use super::KIB;
use super::usage::Period;

const MIN_BYTES: u64 = 64 * KIB;
const MAX_BYTES: u64 = 8 * 1024 * KIB;
/// Operations are the limit if a trial reaches less than this share of the rate before it.
const SLOWDOWN: f64 = 0.9;
const PERIODS_BETWEEN_TRIALS: u32 = 7;

/// The size of chunks, and the state of the search for it.
pub struct ChunkSize {
    pub bytes: u64,
    state: State,
}

enum State {
    Usual { periods_left: u32 },
    Trial { max_piece: u64, usual_rate: f64 },
}

impl Default for ChunkSize {
    fn default() -> ChunkSize {
        ChunkSize {
            bytes: MIN_BYTES,
            state: State::Usual { periods_left: 1 },
        }
    }
}

impl ChunkSize {
    /// The most bytes of one file that may be written with one operation.
    pub fn max_piece(&self) -> u64 {
        match self.state {
            State::Usual { .. } => u64::MAX,
            State::Trial { max_piece, .. } => max_piece,
        }
    }

    pub fn end_period(&mut self, period: &Period) {
        let usual = |periods_left| State::Usual { periods_left };
        (self.bytes, self.state) = match self.state {
            State::Usual { periods_left: 0 } => {
                let max_piece = (period.bytes / period.pieces.max(1)).max(MIN_BYTES) / 2;
                let usual_rate = period.rate();
                (self.bytes, State::Trial { max_piece, usual_rate })
            }
            State::Usual { periods_left } => (self.bytes, usual(periods_left - 1)),
            State::Trial { usual_rate, .. } if period.rate() < usual_rate * SLOWDOWN => {
                let bytes = MAX_BYTES.min(self.bytes * 2);
                (bytes, usual(if bytes < MAX_BYTES { 0 } else { PERIODS_BETWEEN_TRIALS }))
            }
            State::Trial { .. } => (MIN_BYTES.max(self.bytes / 4 * 3), usual(PERIODS_BETWEEN_TRIALS)),
        };
    }

    /// A later period could not be compared with the last one.
    pub fn cancel_trial(&mut self) {
        self.state = ChunkSize::default().state;
    }
}
