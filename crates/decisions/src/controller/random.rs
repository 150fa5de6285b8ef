//! A small random generator (xoshiro256++). Its seed is an argument, so that a run can be repeated.

use ottla_types::Uuid;

/// The controller's source of topic ids and replica placements. It is not cryptographically secure.
pub struct Random([u64; 4]);

impl Random {
    pub fn new(seed: [u8; 32]) -> Random {
        let mut state = [0; 4];
        for (word, bytes) in state.iter_mut().zip(seed.as_chunks().0) {
            *word = u64::from_be_bytes(*bytes);
        }
        // From a state of all zeros, the generator would return only zeros.
        if state == [0; 4] {
            state[0] = 1;
        }
        Random(state)
    }

    /// Returns the next 64 random bits.
    pub fn draw(&mut self) -> u64 {
        let [a, b, c, d] = self.0;
        let result = a.wrapping_add(d).rotate_left(23).wrapping_add(a);
        let c = c ^ a;
        let d = d ^ b;
        self.0 = [a ^ d, b ^ c, c ^ (b << 17), d.rotate_left(45)];
        result
    }

    /// Returns a new generator that is seeded by this one.
    pub fn fork(&mut self) -> Random {
        Random::new(std::array::from_fn(|_| self.draw() as u8))
    }

    /// Returns a number below `bound`, which must not be zero.
    pub fn below(&mut self, bound: usize) -> usize {
        assert!(bound > 0, "there is no number below zero");
        (self.draw() % bound as u64) as usize
    }

    /// Puts the items into a random order (Fisher-Yates).
    pub(crate) fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last + 1));
        }
    }

    /// Returns a random id. It is never a reserved one, because those lack the version bits.
    pub fn uuid(&mut self) -> Uuid {
        let bits = (u128::from(self.draw()) << 64) | u128::from(self.draw());
        Uuid::from_random(bits.to_be_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_ids_depend_only_on_the_seed_and_have_no_hyphen() {
        let (mut one, mut other) = (Random::new([7; 32]), Random::new([7; 32]));
        for _ in 0..1000 {
            let id = one.uuid();
            assert_eq!(id, other.uuid());
            assert!(!id.to_string().contains('-'));
        }
    }
}
