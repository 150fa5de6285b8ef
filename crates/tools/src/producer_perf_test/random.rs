//! The random numbers of Java's `SplittableRandom`, so that a seed gives the same records as with Kafka's tool.

use ottla_types::seeded::SplitMix;

/// A generator. Its state advances as that of SplitMix64.
pub struct JavaRandom(SplitMix);

impl JavaRandom {
    pub fn new(seed: i64) -> JavaRandom {
        JavaRandom(SplitMix(seed.cast_unsigned()))
    }

    /// Returns eight random bytes.
    pub fn bytes(&mut self) -> [u8; 8] {
        self.0.draw().to_le_bytes()
    }

    /// Returns a number below `end`, which must be from 1 to `i32::MAX`.
    #[inline]
    pub fn below(&mut self, end: u32) -> u32 {
        if end.is_power_of_two() {
            return self.draw() % end;
        }
        loop {
            let drawn = self.draw() >> 1;
            let number = drawn % end;
            // The last block of `end` numbers below 2^31 is incomplete, and would make small results more likely.
            if drawn - number + end <= 1 << 31 {
                return number;
            }
        }
    }

    /// For 32 bits, Java mixes the state with other constants than SplitMix64 does (Stafford's variant 4).
    #[inline]
    fn draw(&mut self) -> u32 {
        let SplitMix(state) = &mut self.0;
        *state = state.wrapping_add(SplitMix::STEP);
        let mixed = (*state ^ (*state >> 33)).wrapping_mul(0x62a9_d9ed_7997_05f5);
        ((mixed ^ (mixed >> 28)).wrapping_mul(0xcb24_d0a5_c88c_35b3) >> 32) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_same_numbers_as_in_java() {
        const LARGE: u32 = 1_500_000_000;
        let mut random = JavaRandom::new(7);
        assert_eq!([26, 26, 16, 1000].map(|end| random.below(end)), [8, 9, 11, 521]);
        assert_eq!(
            [LARGE; 5].map(|end| random.below(end)),
            [1_158_536_205, 527_000_107, 1_241_217_191, 884_477_684, 356_735_844]
        );
    }
}
