//! How long requests take, by API and by step, for the percentiles in `/metrics`.
//!
//! A connection carries a `Timing` along with each request, and passes it to `RequestTimes::record` once the response
//! is sent. This is on the path of every request, so it takes no lock and allocates only for the first request of an
//! API: each step adds 1 to a bucket of a histogram. A node without an HTTP listener measures nothing.

use ottla_system::Instant;
use std::pin::Pin;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

/// Number of API keys that have a histogram. Kafka's highest key is below 100.
const KEYS: usize = 128;
/// The histograms of followers' fetches come after those of the API keys.
const FOLLOWER_FETCH: usize = KEYS;

/// Each power of two is split into 8 buckets, so the middle of a bucket is within 7 % of all its values.
const SPLIT_BITS: u32 = 3;
const SPLIT: u64 = 1 << SPLIT_BITS;
/// Enough buckets for 2^32 microseconds, which is more than an hour. Longer times go into the last one.
const BUCKETS: usize = 240;

/// The parts of a request's time, as Kafka's RequestMetrics name them.
#[derive(Clone, Copy)]
pub enum Step {
    /// From the last byte of the request to the last byte of the response.
    Total,
    /// The request waits for earlier responses on its connection.
    RequestQueue,
    /// The handler works.
    Local,
    /// The handler waits: for followers, new records, a coordinator, the controller, or another thread.
    Remote,
    /// The connection is muted after the response because of a quota. This is not part of the total.
    Throttle,
    /// The response waits for earlier ones, or to share a write with the next one.
    ResponseQueue,
    ResponseSend,
}

/// Number of variants of `Step`.
const STEPS: usize = 7;

/// The times of one request so far.
pub struct Timing {
    /// The API key, or `FOLLOWER_FETCH`.
    kind: usize,
    received: Instant,
    /// When the handler began; `None` before that.
    began: Option<Instant>,
    worked: Duration,
    /// When the response was ready.
    ended: Instant,
    throttled: Duration,
}

impl Timing {
    /// Starts to measure a request that has just been read. Returns `None` if the frame has no valid API key.
    pub fn start(frame: &[u8]) -> Option<Timing> {
        let key = usize::from(u16::from_be_bytes(*frame.first_chunk()?));
        let now = Instant::now();
        (key < KEYS).then_some(Timing {
            kind: key,
            received: now,
            began: None,
            worked: Duration::ZERO,
            ended: now,
            throttled: Duration::ZERO,
        })
    }

    /// Polls the handler of a request. The time within the poll counts as work, and the time between polls as waiting.
    pub fn poll<F: Future + ?Sized>(
        timing: &mut Option<Timing>,
        handler: Pin<&mut F>,
        task: &mut Context<'_>,
    ) -> Poll<F::Output> {
        let Some(timing) = timing else {
            return handler.poll(task);
        };
        let before = Instant::now();
        let polled = handler.poll(task);
        timing.began.get_or_insert(before);
        timing.ended = Instant::now();
        timing.worked += timing.ended - before;
        polled
    }

    /// Counts this request as FetchFollower instead of FetchConsumer.
    pub fn mark_as_follower_fetch(&mut self) {
        self.kind = FOLLOWER_FETCH;
    }

    pub fn set_throttled(&mut self, throttled: Duration) {
        self.throttled = throttled;
    }
}

/// The histograms of all APIs that were used since this node started.
pub struct RequestTimes {
    kinds: Vec<OnceLock<Box<Histograms>>>,
    /// Returns the name of an API key.
    name_of: fn(i16) -> &'static str,
}

/// One histogram for each step.
struct Histograms([[AtomicU64; BUCKETS]; STEPS]);

impl RequestTimes {
    pub fn new(name_of: fn(i16) -> &'static str) -> RequestTimes {
        RequestTimes {
            kinds: (0..=FOLLOWER_FETCH).map(|_| OnceLock::new()).collect(),
            name_of,
        }
    }

    /// Counts a request whose response was sent from `sending` until `sent`.
    pub fn record(&self, timing: &Timing, sending: Instant, sent: Instant) {
        let Some(kind) = self.kinds.get(timing.kind) else {
            return;
        };
        let empty = || Box::new(Histograms([const { [const { AtomicU64::new(0) }; BUCKETS] }; STEPS]));
        let Histograms(histograms) = &**kind.get_or_init(empty);
        let began = timing.began.unwrap_or(timing.received);
        // In the order of `Step`.
        let times = [
            sent - timing.received,
            began - timing.received,
            timing.worked,
            (timing.ended - began).saturating_sub(timing.worked),
            timing.throttled,
            sending - timing.ended,
            sent - sending,
        ];
        for (step, (histogram, time)) in histograms.iter().zip(times).enumerate() {
            // All threads share these counters, so the many steps that took no time are not written. `Counts::of`
            // derives their number from the total.
            let bucket = bucket_of(time);
            if bucket > 0 || step == Step::Total as usize {
                histogram[bucket].fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// A copy of the histograms, with Kafka's name of each kind of request. As in Kafka, each fetch is counted as
    /// Fetch, and also as FetchConsumer or FetchFollower.
    pub fn counts(&self) -> Vec<(&'static str, Counts)> {
        let mut all = Vec::new();
        let mut fetches = None::<Counts>;
        for (kind, histograms) in self.kinds.iter().enumerate() {
            let Some(histograms) = histograms.get() else { continue };
            let counts = Counts::of(histograms);
            let name = match (kind, (self.name_of)(kind as i16)) {
                (FOLLOWER_FETCH, _) => "FetchFollower",
                (_, "Fetch") => "FetchConsumer",
                (_, name) => name,
            };
            if matches!(name, "FetchFollower" | "FetchConsumer") {
                let earlier = fetches.take().unwrap_or_default();
                fetches = Some(earlier.combined(&counts, u64::saturating_add));
            }
            all.push((name, counts));
        }
        all.extend(fetches.map(|counts| ("Fetch", counts)));
        all
    }
}

/// The number of requests in each bucket, for each step.
#[derive(Clone)]
pub struct Counts(Box<[[u64; BUCKETS]; STEPS]>);

impl Default for Counts {
    fn default() -> Counts {
        Counts(Box::new([[0; BUCKETS]; STEPS]))
    }
}

impl Counts {
    fn of(histograms: &Histograms) -> Counts {
        let mut counts = Counts::default();
        let copies = counts.0.as_flattened_mut().iter_mut();
        for (copy, count) in copies.zip(histograms.0.as_flattened()) {
            *copy = count.load(Ordering::Relaxed);
        }
        let requests = counts.requests();
        for [zero, others @ ..] in counts.0.iter_mut() {
            *zero = requests.saturating_sub(others.iter().sum());
        }
        counts
    }

    pub fn requests(&self) -> u64 {
        self.0[Step::Total as usize].iter().sum()
    }

    /// The requests that were counted after the copy `earlier` was made.
    pub fn since(&self, earlier: &Counts) -> Counts {
        self.clone().combined(earlier, u64::saturating_sub)
    }

    fn combined(mut self, other: &Counts, combine: fn(u64, u64) -> u64) -> Counts {
        for (own, other) in self.0.as_flattened_mut().iter_mut().zip(other.0.as_flattened()) {
            *own = combine(*own, *other);
        }
        self
    }

    /// The time that this share of the requests did not exceed in a step. Zero without requests.
    pub fn quantile(&self, step: Step, share: f64) -> Duration {
        let buckets = &self.0[step as usize];
        let rank = (buckets.iter().sum::<u64>() as f64 * share).ceil() as u64;
        let mut seen = 0;
        let bucket = buckets.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        middle_of(bucket.unwrap_or(0))
    }
}

/// The bucket of a time. Times below 16 microseconds have one bucket for each microsecond.
fn bucket_of(time: Duration) -> usize {
    let microseconds = u64::from(u32::try_from(time.as_micros()).unwrap_or(u32::MAX));
    let shift = (microseconds | SPLIT).ilog2() - SPLIT_BITS;
    (u64::from(shift) * SPLIT + (microseconds >> shift)) as usize
}

fn middle_of(bucket: usize) -> Duration {
    let shift = (bucket as u64 / SPLIT).saturating_sub(1);
    let start = (bucket as u64 - shift * SPLIT) << shift;
    Duration::from_micros(start + (1 << shift) / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_represents_its_times_within_seven_percent() {
        let times = (0..32).flat_map(|power| [(1_u64 << power) - 1, 1 << power, (3 << power) / 2]);
        for microseconds in times {
            let middle = middle_of(bucket_of(Duration::from_micros(microseconds))).as_micros() as u64;
            assert!(
                middle.abs_diff(microseconds) * 100 <= microseconds * 7,
                "{microseconds}"
            );
        }
        assert_eq!(bucket_of(Duration::MAX), BUCKETS - 1);
    }

    #[test]
    fn percentiles_count_only_requests_after_an_earlier_copy() {
        let times = RequestTimes::new(|_| "Produce");
        let record = |count, microseconds| {
            let timing = Timing::start(&[0, 0]).unwrap();
            let sent = timing.received + Duration::from_micros(microseconds);
            (0..count).for_each(|_| times.record(&timing, timing.received, sent));
            times.counts().remove(0).1
        };
        let earlier = record(500, 15);
        record(90, 0);
        record(9, 5);
        let recent = record(1, 9).since(&earlier);
        assert_eq!(recent.requests(), 100);
        for step in [Step::Total, Step::ResponseSend] {
            let found = [0.5, 0.9, 0.99, 0.999].map(|share| recent.quantile(step, share).as_micros());
            assert_eq!(found, [0, 0, 5, 9]);
        }
    }
}
