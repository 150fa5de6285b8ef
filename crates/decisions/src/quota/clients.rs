//! Finds the quota of a client, and the clients that share it.
//!
//! A quota can be set for a user, a client id or both, and for the default of each. A `Meter` sums up the usage of all
//! clients that share a quota. If their rate is above the limit, the client is delayed for as long as it takes to bring
//! the rate back down. Each node measures by itself.

use crate::metadata::{Image, QuotaEntity};
use crate::quota::Windows;
use crate::quota::bucket::Bucket;
use crate::quota::samples::Samples;
use compact_str::{CompactString, ToCompactString};
use ottla_types::clock::Uptime;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};

/// Kinds of quotas, with their keys in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// Bytes that the client produces.
    Produce,
    /// Bytes that the client fetches.
    Fetch,
    /// Request handler time, in percent of one thread.
    Request,
    /// Number of partitions created or deleted.
    Mutation,
}

impl Use {
    pub fn from_key(key: &str) -> Option<Use> {
        let all = [Use::Produce, Use::Fetch, Use::Request, Use::Mutation];
        all.into_iter().find(|what| what.key() == key)
    }

    pub fn key(self) -> &'static str {
        match self {
            Use::Produce => "producer_byte_rate",
            Use::Fetch => "consumer_byte_rate",
            Use::Request => "request_percentage",
            Use::Mutation => "controller_mutation_rate",
        }
    }
}

/// The clients that share one quota: those of a user, those with a client id, or those with a certain user and client
/// id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct QuotaScope {
    /// For connection quotas, this is the client's IP address.
    pub user: Option<CompactString>,
    pub client_id: Option<CompactString>,
}

impl QuotaScope {
    fn new(user: Option<&str>, client_id: Option<&str>) -> QuotaScope {
        QuotaScope {
            user: user.map(beginning),
            client_id: client_id.map(beginning),
        }
    }
}

/// Maximum length of a stored name. Clients can send any number of made-up names of up to 32 KiB.
const MAX_NAME_LENGTH: usize = 256;

fn beginning(name: &str) -> CompactString {
    name.chars().take(MAX_NAME_LENGTH).collect()
}

/// A limit per second, and the clients that share it.
#[derive(Clone, Debug, PartialEq)]
pub struct Quota {
    pub limit: f64,
    pub sharers: QuotaScope,
    /// The entity for which the quota was set.
    pub entity: QuotaEntity,
}

/// The most specific quota that applies to a client, or `None` if it has no limit.
pub fn quota(image: &Image, what: Use, user: &str, client_id: &str) -> Option<Quota> {
    // Most clusters have no quotas.
    image.quotas().next()?;
    let own_user = Some(Some(CompactString::from(user)));
    let own_id = Some(Some(CompactString::from(client_id)));
    // Each level is a user and a client id, in Kafka's order of precedence. `default` is the default entity, and `None`
    // means that the quota does not have this part.
    let default = Some(None);
    let levels = [
        (&own_user, &own_id),
        (&own_user, &default),
        (&own_user, &None),
        (&default, &own_id),
        (&default, &default),
        (&default, &None),
        (&None, &own_id),
        (&None, &default),
    ];
    levels.into_iter().find_map(|(of_user, of_id)| {
        let user_part = of_user.clone().map(|name| ("user".into(), name));
        let id_part = of_id.clone().map(|name| ("client-id".into(), name));
        let entity = QuotaEntity::new(user_part.into_iter().chain(id_part));
        let limit = *image.quota(&entity)?.get(what.key())?;
        // A default quota is not shared by all clients: each user or client id gets one of its own.
        let sharers = QuotaScope::new(of_user.as_ref().map(|_| user), of_id.as_ref().map(|_| client_id));
        Some(Quota { limit, sharers, entity })
    })
}

/// The limit for new connections from an address.
pub fn of_address(image: &Image, address: IpAddr) -> Option<Quota> {
    image.quotas().next()?;
    let names = address_spellings(address).into_iter().map(Some).chain([None]);
    names.into_iter().find_map(|name| {
        let entity = QuotaEntity::new([("ip".into(), name)]);
        let limit = *image.quota(&entity)?.get("connection_creation_rate")?;
        let sharers = QuotaScope::new(Some(&address.to_string()), None);
        Some(Quota { limit, sharers, entity })
    })
}

/// The spellings of an address that a quota may have been set with, by users or by Java tools.
fn address_spellings(address: IpAddr) -> Vec<CompactString> {
    let mut ways = vec![address.to_compact_string()];
    match address {
        IpAddr::V4(Ipv4Addr::LOCALHOST) => ways.push("localhost".into()),
        IpAddr::V4(_) => {}
        IpAddr::V6(address) => {
            let parts = address.segments().map(|part| format!("{part:x}"));
            ways.push(parts.join(":").into());
        }
    }
    ways
}

/// Above this number of entries, old ones are removed.
const MANY: usize = 10_000;
/// Maximum number of entries.
const MAX_ENTRIES: usize = 100_000;
/// Metrics show a client's usage for this time after its last request, as in Kafka.
const WATCHED_MS: i64 = 3_600_000;

/// Usage of the clients that share a quota, and their delays.
#[derive(Default)]
pub struct Used {
    /// Bytes or request time, depending on the kind of quota.
    amounts: Samples,
    /// The delays that these clients got. Only metrics use them.
    pauses: Samples,
    latest: Uptime,
}

/// Stored usage of the clients that share a quota.
trait Weigh {
    /// How much a client would gain if its entry was removed.
    fn weight(&self) -> f64;
}

impl Weigh for Used {
    fn weight(&self) -> f64 {
        self.amounts.noted()
    }
}

impl Weigh for Bucket {
    fn weight(&self) -> f64 {
        self.missing()
    }
}

/// Removes the half of the entries with the least usage. A client can invent any number of names, and must not be
/// able to push out its own usage in this way.
fn forget_half<T: Weigh>(used: &mut HashMap<QuotaScope, T>) {
    let mut weights: Vec<f64> = used.values().map(T::weight).collect();
    let mut left = weights.len() / 2;
    let (_, middle, _) = weights.select_nth_unstable_by(left, f64::total_cmp);
    used.retain(|_, one| {
        let is_kept = left == 0 || one.weight() > *middle;
        left -= usize::from(!is_kept);
        is_kept
    });
}

/// Measures the usage of one kind of quota by all clients of a node.
pub struct Meter<T> {
    windows: Windows,
    used: HashMap<QuotaScope, T>,
    /// The number of entries at which old ones are removed next.
    clean_at: usize,
}

#[expect(private_bounds, reason = "only for the kinds of use in this file")]
impl<T: Default + Weigh> Meter<T> {
    pub fn new(windows: Windows) -> Meter<T> {
        Meter {
            windows,
            used: HashMap::new(),
            clean_at: MANY,
        }
    }

    /// Runs `act` on the entry for this quota, which is created if necessary. If the map has grown too large, it first
    /// removes the entries that `is_old` accepts.
    fn with<R>(&mut self, quota: &Quota, is_old: impl Fn(&T) -> bool, act: impl FnOnce(&mut T) -> R) -> R {
        let used = &mut self.used;
        if used.len() >= self.clean_at {
            used.retain(|_, one| !is_old(one));
            if used.len() >= MAX_ENTRIES {
                forget_half(used);
            }
            self.clean_at = MANY.max(2 * used.len()).min(MAX_ENTRIES);
        }
        act(used.entry(quota.sharers.clone()).or_default())
    }
}

/// The recent usage of the clients that share a quota, for metrics.
pub struct RecentUse {
    pub sharers: QuotaScope,
    pub per_second: f64,
    /// Average throttle time, or NaN if there was none.
    pub pause_ms: f64,
}

impl Meter<Used> {
    fn used<R>(&mut self, quota: &Quota, now: Uptime, act: impl FnOnce(&mut Used) -> R) -> R {
        let windows = self.windows;
        self.with(
            quota,
            |used| used.amounts.is_idle(windows, now),
            |used| {
                used.latest = now;
                act(used)
            },
        )
    }

    /// Records usage. Returns the delay for the client in milliseconds.
    pub fn note(&mut self, quota: &Quota, amount: f64, now: Uptime) -> i64 {
        let windows = self.windows;
        self.used(quota, now, |used| {
            used.amounts.note(amount, windows, now);
            used.amounts.pause(quota.limit, windows, now)
        })
    }

    /// Records that a client was delayed, for metrics.
    pub fn note_pause(&mut self, quota: &Quota, pause_ms: i32, metric_windows: Windows, now: Uptime) {
        self.used(quota, now, |used| {
            used.pauses.note(pause_ms.into(), metric_windows, now)
        });
    }

    /// Recent usage per second and average delay in milliseconds, for metrics. The number of clients with made-up names
    /// is limited.
    pub fn seen(&mut self, metric_windows: Windows, now: Uptime) -> Vec<RecentUse> {
        let used = &mut self.used;
        used.retain(|_, one| now - one.latest < WATCHED_MS);
        let seen = used.iter_mut().take(MANY).map(|(sharers, one)| {
            let per_second = one.amounts.per_second(self.windows, now);
            RecentUse {
                sharers: sharers.clone(),
                per_second,
                pause_ms: one.pauses.average(metric_windows, now),
            }
        });
        seen.collect()
    }

    /// The largest usage that causes no delay for a client that was idle before.
    pub fn max_at_once(&self, quota: &Quota) -> f64 {
        quota.limit * (self.windows.count as f64 - 1.0) * (self.windows.length_ms as f64 / 1_000.0)
    }
}

impl Meter<Bucket> {
    /// Takes the amount if the bucket is not overdrawn, or in any case if `must` is set. Returns how many milliseconds
    /// the bucket stays overdrawn.
    pub fn take(&mut self, quota: &Quota, amount: f64, must: bool, now: Uptime) -> i64 {
        let limit = quota.limit;
        let windows = self.windows;
        self.with(
            quota,
            |bucket| bucket.is_full(limit, windows, now),
            |bucket| {
                let pause = bucket.pause(limit, windows, now);
                if pause > 0 && !must {
                    return pause;
                }
                bucket.take(amount, limit, windows, now);
                if must { bucket.pause(limit, windows, now) } else { 0 }
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ip_quotas_apply_to_any_notation_of_the_address() {
        for (address, ways) in [
            ("10.0.0.1", &["10.0.0.1"][..]),
            ("127.0.0.1", &["127.0.0.1", "localhost"]),
            ("2001:db8::1", &["2001:db8::1", "2001:db8:0:0:0:0:0:1"]),
        ] {
            assert_eq!(address_spellings(address.parse().unwrap()), ways);
        }
    }

    #[test]
    fn many_new_client_ids_do_not_make_the_broker_forget_heavy_clients() {
        let windows = Windows::new(11, 1);
        let of = |limit: f64, id: &str| Quota {
            entity: QuotaEntity::new([]),
            limit,
            sharers: QuotaScope::new(None, Some(id)),
        };
        let mut used = Meter::<Used>::new(windows);
        let mut changed = Meter::<Bucket>::new(windows);
        assert!(used.note(&of(1.0, "heavy"), 1_000.0, Uptime(0)) > 0);
        assert!(changed.take(&of(1.0, "heavy"), 1_000.0, true, Uptime(0)) > 0);
        for number in 0..3 * MAX_ENTRIES {
            let quota = of(1.0, &number.to_string());
            used.note(&quota, 1.0, Uptime(1));
            changed.take(&quota, 1.0, true, Uptime(1));
        }
        assert!(used.note(&of(1.0, "heavy"), 0.0, Uptime(2)) > 0);
        assert!(changed.take(&of(1.0, "heavy"), 0.0, true, Uptime(2)) > 0);
        assert!(used.used.len() <= MAX_ENTRIES && changed.used.len() <= MAX_ENTRIES);
    }

    #[test]
    fn quotas_store_only_the_beginning_of_long_client_ids() {
        let long = QuotaScope::new(Some("a"), Some(&"\u{fc}".repeat(16_000)));
        assert_eq!(
            long,
            QuotaScope::new(Some("a"), Some(&"\u{fc}".repeat(MAX_NAME_LENGTH)))
        );
        assert_ne!(long, QuotaScope::new(Some("a"), Some("\u{fc}")));
    }
}
