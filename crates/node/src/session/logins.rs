//! Outcomes of logins: counted for monitoring, and remembered by address to slow down password guessing.
//!
//! Guessers reconnect after each failure and use many connections at once, so the delay after failed logins adds up per
//! address. If only failures were delayed, guessers could treat a late response as a wrong guess and go on. So a
//! successful login of the same user from the same address is delayed as well, unless that user has logged in from
//! there before. This way, one client with an old password does not slow down the other clients behind its address.

use ottla_system::locks::Mutex;
use ottla_types::clock::{Uptime, milliseconds};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

/// Longest delay of a login. It is short because other clients may share the address of a guesser.
const MAX_DELAY_MS: i64 = 1_000;

/// When this many delays are remembered, those that are over are removed.
const MANY: usize = 1_000;

/// If logins of this many users fail from one address, its delay applies to all users: a guesser may try one password
/// on each.
const MANY_USERS: usize = 32;

/// Maximum number of remembered pairs of an address and a user.
const MAX_PROVEN: usize = 100_000;

/// Numbers of logins on one listener since this node started.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Counts {
    pub successful: u64,
    pub failed: u64,
    pub successful_again: u64,
    pub failed_again: u64,
    /// Connections that were closed because the client did not authenticate again in time.
    pub expired: u64,
}

/// Result of an authentication, for the metrics.
#[derive(Clone, Copy)]
pub enum Outcome {
    Successful,
    Failed,
    /// A successful re-authentication (KIP-368).
    SuccessfulAgain,
    FailedAgain,
    /// The session ended without a re-authentication.
    Expired,
}

/// The delay of logins from one address.
#[derive(Default)]
struct Delay {
    until: Uptime,
    /// Hashes of the users whose logins have failed since the delay began.
    users: HashSet<u64>,
}

/// The outcomes of all logins on this node.
#[derive(Default)]
pub struct Logins {
    by_listener: Mutex<BTreeMap<Arc<str>, Counts>>,
    delayed: Mutex<HashMap<IpAddr, Delay>>,
    /// Hashes of pairs of an address and a user who has logged in from there, with the time of the first response.
    proven: Mutex<HashMap<u64, Uptime>>,
    hashes: RandomState,
}

impl Logins {
    /// A copy of the counters, by listener name. A listener without any login so far is missing.
    pub fn by_listener(&self) -> BTreeMap<Arc<str>, Counts> {
        self.by_listener.lock().clone()
    }

    pub fn count(&self, listener: &Arc<str>, outcome: Outcome) {
        let mut all = self.by_listener.lock();
        let counts = all.entry(listener.clone()).or_default();
        let count = match outcome {
            Outcome::Successful => &mut counts.successful,
            Outcome::Failed => &mut counts.failed,
            Outcome::SuccessfulAgain => &mut counts.successful_again,
            Outcome::FailedAgain => &mut counts.failed_again,
            Outcome::Expired => &mut counts.expired,
        };
        *count += 1;
    }

    /// Counts a failed login from this address, which adds `penalty_ms` to its delay. Returns how long to delay the
    /// response.
    pub fn wrong(&self, address: IpAddr, user: &str, penalty_ms: i64, now: Uptime) -> Duration {
        let mut delayed = self.delayed.lock();
        if delayed.len() >= MANY {
            delayed.retain(|_, delay| delay.until > now);
        }
        let address = network_of(address);
        let delay = delayed.entry(address).or_default();
        if delay.until <= now {
            delay.users.clear();
        }
        if delay.users.len() < MANY_USERS {
            delay.users.insert(self.hashes.hash_one((address, user)));
        }
        delay.until = (delay.until.max(now) + penalty_ms).min(now + MAX_DELAY_MS);
        now.until(delay.until).max(milliseconds(penalty_ms))
    }

    /// Remembers a successful login from this address. Returns how long to delay the response.
    pub fn correct(&self, address: IpAddr, user: &str, now: Uptime) -> Duration {
        let address = network_of(address);
        let key = self.hashes.hash_one((address, user));
        let applies = |delay: &&Delay| delay.users.len() == MANY_USERS || delay.users.contains(&key);
        let delayed_until = self
            .delayed
            .lock()
            .get(&address)
            .filter(applies)
            .map_or(now, |delay| delay.until);
        let mut proven = self.proven.lock();
        // Forgetting is safe: it only means that the next login of each user may be delayed once more.
        if proven.len() >= MAX_PROVEN {
            proven.clear();
        }
        // A second login must wait as long as the first one. Otherwise it would tell a guesser the result early.
        now.until(*proven.entry(key).or_insert(delayed_until))
    }
}

/// Maps an IPv6 address to its /64 network, because one host may use all addresses in it.
fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    const PENALTY_MS: i64 = 100;

    #[test]
    fn failed_logins_delay_later_logins_from_the_same_network_for_a_limited_time() {
        let logins = Logins::default();
        let now = Uptime(9_000);
        let [guesser, neighbour, other] =
            ["2001:db8::1", "2001:db8::ffff:1", "2001:db8:0:1::1"].map(|text| text.parse().expect(text));
        assert_eq!(logins.correct(guesser, "0", now), Duration::ZERO);
        for (tries, delay_ms) in [(1, 100), (2, 300), (50, 1_000)] {
            let user = tries.to_string();
            let last = (0..tries).map(|_| logins.wrong(guesser, &user, PENALTY_MS, now)).last();
            assert_eq!(last, Some(Duration::from_millis(delay_ms)));
            assert_eq!(
                logins.correct(neighbour, &user, now),
                Duration::from_millis(delay_ms),
                "{tries}"
            );
        }
        assert_eq!(logins.correct(other, "50", now), Duration::ZERO);
        assert_eq!(logins.correct(guesser, "another user", now), Duration::ZERO);
        assert_eq!(logins.correct(guesser, "50", now + MAX_DELAY_MS), Duration::ZERO);
    }

    #[test]
    fn failed_logins_do_not_delay_users_who_logged_in_from_that_address_before() {
        let logins = Logins::default();
        let now = Uptime(9_000);
        let address = Ipv4Addr::LOCALHOST.into();
        logins.correct(address, "known", now);
        logins.wrong(address, "new", PENALTY_MS, now);
        logins.wrong(address, "known", PENALTY_MS, now);
        assert_eq!(logins.correct(address, "known", now), Duration::ZERO);
        for _ in 0..2 {
            assert_eq!(logins.correct(address, "new", now), Duration::from_millis(200));
        }
        logins.wrong(address, "new", PENALTY_MS, now + PENALTY_MS);
        assert_eq!(logins.correct(address, "new", now + 2 * PENALTY_MS), Duration::ZERO);
    }

    #[test]
    fn failed_logins_of_many_users_delay_all_new_users_from_that_address() {
        let logins = Logins::default();
        let now = Uptime(9_000);
        let address = Ipv4Addr::LOCALHOST.into();
        for user in 0..MANY_USERS {
            logins.wrong(address, &user.to_string(), PENALTY_MS, now);
        }
        assert_eq!(logins.correct(address, "next", now), milliseconds(MAX_DELAY_MS));
    }

    #[test]
    fn addresses_whose_login_delay_has_expired_are_forgotten() {
        let logins = Logins::default();
        for second in 0..3_u32 {
            for number in 0..MANY as u32 {
                let address = Ipv4Addr::from_bits(second * 1_000_000 + number).into();
                logins.wrong(address, "a", PENALTY_MS, Uptime(i64::from(second) * 1_000));
            }
        }
        assert!(logins.delayed.lock().len() <= MANY);
    }
}
