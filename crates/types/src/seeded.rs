//! Random numbers that depend only on a seed, for tests, simulations and ids that need not be secret. Seeds of failed
//! runs are only useful as long as these sequences do not change.

/// A random generator (xorshift) with the same numbers in every run. The seed must not be zero.
pub struct SeededRandom(pub u64);

impl SeededRandom {
    /// The next number.
    #[inline]
    pub fn draw(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    /// A number below `end`, which must not be zero.
    pub fn below(&mut self, end: u64) -> u64 {
        self.draw() % end
    }

    /// A random index into a slice of this length; 0 if it is empty.
    pub fn index(&mut self, length: usize) -> usize {
        self.below(length.max(1) as u64) as usize
    }
}

/// The generator SplitMix64. It works with every seed, and similar seeds give unrelated numbers.
pub struct SplitMix(pub u64);

impl SplitMix {
    /// What each number adds to the state.
    pub const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

    /// The next number.
    #[inline]
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(SplitMix::STEP);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `end`, which must not be zero.
    pub fn below(&mut self, end: usize) -> usize {
        (self.draw() % end as u64) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_generators_produce_their_published_sequences() {
        let mut split = SplitMix(0);
        assert_eq!(
            [split.draw(), split.draw()],
            [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4]
        );
        assert_eq!(SeededRandom(88_172_645_463_325_252).draw(), 8_748_534_153_485_358_512);
    }
}
