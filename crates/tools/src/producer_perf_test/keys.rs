//! Keys of the test records (KIP-1299).

use crate::commands::Arguments;
use crate::producer_perf_test::random::JavaRandom;

/// How the keys are chosen. A key is a number below that of `--record-key-range`, as text.
pub enum Keys {
    None,
    InTurn { end: u32 },
    Random { end: u32 },
}

impl Keys {
    /// Reads `--key-distribution` and `--record-key-range`. The error is a mistake in the command line.
    pub fn new(arguments: &Arguments) -> Result<Keys, String> {
        let distribution = arguments.text("--key-distribution").unwrap_or("none");
        if !["none", "range", "random"].contains(&distribution) {
            return Err(format!(
                "argument --key-distribution: invalid choice: '{distribution}' (choose from {{none,range,random}})"
            ));
        }
        let wrong = match (distribution, arguments.number::<i32>("--record-key-range")) {
            (_, Some(..=0)) => "--record-key-range should be greater than zero.",
            ("none", None) => return Ok(Keys::None),
            ("none", Some(_)) => "--key-distribution must be 'range' or 'random' when --record-key-range is specified.",
            (_, None) => "--record-key-range is required when --key-distribution is 'range' or 'random'.",
            ("range", Some(end)) => {
                return Ok(Keys::InTurn {
                    end: end.unsigned_abs(),
                });
            }
            (_, Some(end)) => {
                return Ok(Keys::Random {
                    end: end.unsigned_abs(),
                });
            }
        };
        Err(wrong.to_owned())
    }

    /// Returns the key for the record with this number.
    pub fn next(&self, number: u64, random: &mut JavaRandom) -> Option<String> {
        match *self {
            Keys::None => None,
            Keys::InTurn { end } => Some((number % u64::from(end)).to_string()),
            Keys::Random { end } => Some(random.below(end).to_string()),
        }
    }
}
