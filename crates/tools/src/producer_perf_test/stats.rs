//! Statistics of a test: throughput and latencies.
//!
//! A report is printed for each interval, and a summary at the end. Averages and maximums cover every record; the
//! percentiles come from a sample.

use crate::numbers::{fixed, megabytes};
use crate::print_line;
use ottla_system as system;
use ottla_types::Timestamp;

/// Number of latencies to keep for the percentiles, roughly. Longer tests keep only every n-th latency.
const KEPT: u64 = 500_000;

/// Totals of a number of records.
#[derive(Default)]
struct Sum {
    count: u64,
    bytes: u64,
    /// Sum of all latencies, in milliseconds.
    latency: u64,
    /// The highest latency, in milliseconds.
    longest: u32,
}

/// Throughput and latency of some time span.
struct Rates {
    /// Records per second.
    records: f64,
    /// Megabytes per second.
    megabytes: f64,
    /// Average latency in milliseconds.
    latency: f64,
}

impl Sum {
    fn add(&mut self, latency: u32, bytes: u32) {
        self.count += 1;
        self.bytes += u64::from(bytes);
        self.latency += u64::from(latency);
        self.longest = self.longest.max(latency);
    }

    /// Returns records per second, megabytes per second and the average latency.
    fn rates(&self, since: Timestamp) -> Rates {
        let seconds = (system::date() - since) as f64 / 1000.0;
        Rates {
            records: self.count as f64 / seconds,
            megabytes: megabytes(self.bytes) / seconds,
            latency: self.latency as f64 / self.count as f64,
        }
    }
}

/// Statistics of the whole test, or of the part after the warmup.
pub struct Stats {
    began: Timestamp,
    latencies: Vec<u32>,
    /// One latency is kept for this many records.
    sampling: u64,
    /// Milliseconds between two reports.
    interval: i64,
    all: Sum,
    /// Records since the last report.
    window: Sum,
    window_began: Timestamp,
    /// Whether only records after the warmup are counted.
    is_steady: bool,
    /// Whether to print only the total.
    pub is_quiet: bool,
}

impl Stats {
    /// Starts the clock. `records` is the expected number of records, from which the sampling follows.
    pub fn new(records: u64, interval: i64, is_steady: bool) -> Stats {
        let now = system::date();
        Stats {
            began: now,
            latencies: Vec::new(),
            sampling: (records / records.clamp(1, KEPT)).max(1),
            interval,
            all: Sum::default(),
            window: Sum::default(),
            window_began: now,
            is_steady,
            is_quiet: false,
        }
    }

    /// Counts an acknowledged record, and prints a report if the interval is over.
    pub fn record(&mut self, latency: u32, bytes: u32, now: Timestamp) {
        if self.all.count.is_multiple_of(self.sampling) {
            self.latencies.push(latency);
        }
        self.all.add(latency, bytes);
        self.window.add(latency, bytes);
        if now - self.window_began < self.interval {
            return;
        }
        // This is the first report after the warmup.
        if self.is_steady && self.all.count == self.window.count {
            print_line("In steady state.");
        }
        if !self.is_quiet {
            self.print_window();
        }
        self.window = Sum::default();
        self.window_began = system::date();
    }

    fn print_window(&self) {
        let Rates {
            records,
            megabytes,
            latency,
        } = self.window.rates(self.window_began);
        print_line(format_args!(
            "{} records sent, {} records/sec ({} MB/sec), {} ms avg latency, {} ms max latency.",
            self.window.count,
            fixed(records, 1),
            fixed(megabytes, 2),
            fixed(latency, 1),
            fixed(self.window.longest.into(), 1)
        ));
    }

    /// Prints the summary with the percentiles.
    pub fn print_total(&mut self) {
        let Rates {
            records,
            megabytes,
            latency,
        } = self.all.rates(self.began);
        self.latencies.sort_unstable();
        let kept = self.latencies.len();
        let percentile = |part: f64| {
            let place = (part * kept as f64) as usize;
            self.latencies.get(place).copied().unwrap_or_default()
        };
        print_line(format_args!(
            "{}{} records sent, {} records/sec ({} MB/sec), {} ms avg latency, {} ms max latency, {} ms 50th, {} ms 95th, {} ms 99th, {} ms 99.9th.",
            self.all.count,
            if self.is_steady { " steady state" } else { "" },
            fixed(records, 6),
            fixed(megabytes, 2),
            fixed(latency, 2),
            fixed(self.all.longest.into(), 2),
            percentile(0.5),
            percentile(0.95),
            percentile(0.99),
            percentile(0.999)
        ));
    }
}
