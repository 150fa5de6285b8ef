//! Compares the load of each broker with its fair share. Brokers are indexes here.

/// Nothing is evened out while all brokers are this close to their share.
pub const TOLERANCE: f64 = 0.1;
/// Moves aim closer, so that a little growth does not cause the next ones.
pub const TARGET: f64 = 0.05;

/// One kind of load: bytes, replicas or leaders.
#[derive(Default)]
pub struct Loads {
    loads: Vec<i64>,
    shares: Vec<f64>,
    /// The brokers that may get replicas, the one that is furthest below its share first.
    pub lightest: Vec<usize>,
}

impl Loads {
    pub fn new(loads: Vec<i64>, shares: Vec<f64>, open: &[usize]) -> Loads {
        let unsorted = Loads {
            loads,
            shares,
            lightest: Vec::new(),
        };
        let mut lightest = open.to_vec();
        lightest.sort_by_key(|broker| unsorted.rank(*broker));
        Loads { lightest, ..unsorted }
    }

    pub fn add(&mut self, broker: usize, amount: i64) {
        let place = |loads: &Loads| {
            loads
                .lightest
                .binary_search_by_key(&loads.rank(broker), |other| loads.rank(*other))
        };
        let was_open = place(self).map(|old| self.lightest.remove(old)).is_ok();
        self.loads[broker] += amount;
        if was_open && let Err(new) = place(self) {
            self.lightest.insert(new, broker);
        }
    }

    /// How far the broker is above its share. Negative if it is below.
    #[inline]
    pub fn excess(&self, broker: usize) -> i64 {
        self.loads[broker] - self.shares[broker] as i64
    }

    /// How far the broker would be outside of the tolerance after this change of its load.
    pub fn violation(&self, broker: usize, change: i64, tolerance: f64) -> i64 {
        let share = self.shares[broker];
        // A share of 2.5 replicas allows two or three.
        let min = (share as i64).min((share * (1.0 - tolerance)) as i64 + 1);
        let max = ((share + 0.999) as i64).max((share * (1.0 + tolerance)) as i64);
        let load = self.loads[broker] + change;
        (min - load).max(load - max).max(0)
    }

    /// By how much a move of this amount brings the two brokers closer to the tolerance.
    pub fn gain(&self, from: usize, to: usize, amount: i64, tolerance: f64) -> i64 {
        let violation = |amount: i64| self.violation(from, -amount, tolerance) + self.violation(to, amount, tolerance);
        violation(0) - violation(amount)
    }

    pub fn is_within(&self, tolerance: f64) -> bool {
        self.lightest
            .iter()
            .all(|broker| self.violation(*broker, 0, tolerance) == 0)
    }

    fn rank(&self, broker: usize) -> (i64, usize) {
        (self.excess(broker), broker)
    }
}

/// For each rack, the fraction of the partitions with this many replicas that each of its brokers should have.
///
/// It is the same everywhere unless racks prevent that. With three replicas and three racks, for example, each rack
/// has one replica, however many brokers share it.
pub fn fractions(rack_sizes: &[usize], replicas: usize) -> Vec<f64> {
    let has_enough_racks = replicas <= rack_sizes.iter().filter(|size| **size > 0).count();
    let mut racks = Vec::from_iter((0..rack_sizes.len()).filter(|rack| rack_sizes[*rack] > 0));
    // The racks that may be held to exactly one replica come first, and the others share the rest.
    racks.sort_by_key(|rack| rack_sizes[*rack]);
    if has_enough_racks {
        racks.reverse();
    }
    let mut fractions = vec![0.0; rack_sizes.len()];
    let (mut replicas, mut brokers) = (replicas as f64, rack_sizes.iter().sum::<usize>() as f64);
    for rack in racks {
        let size = rack_sizes[rack] as f64;
        let even = replicas * size / brokers;
        let own = if has_enough_racks { even.min(1.0) } else { even.max(1.0) };
        fractions[rack] = own / size;
        replicas -= own;
        brokers -= size;
    }
    fractions
}
