//! Prometheus's text format: families of samples, each with its type and a description.
//!
//! Clients choose the names of groups and topics, and these names are repeated in many series. So each family has a
//! size limit, and so has the whole response.

use ottla_system::memory_budget;
use std::fmt::{Display, Write};

/// A group with a longer id has no series of its own. Ids can have 32 KiB.
pub const MAX_GROUP_ID_BYTES: usize = 1_000;
/// A family may have this size even if the response is full, so that large families do not hide the small ones.
const MIN_FAMILY_BYTES: usize = 64 << 10;

/// Returns the memory for all responses that wait to be read: 512 MiB, or an eighth of the memory limit.
pub fn response_memory() -> usize {
    memory_budget(512 << 20)
}

/// Returns the size limit for the samples of one family.
pub fn max_family_bytes() -> usize {
    response_memory() / 16
}

/// The type of a metric.
#[derive(Clone, Copy)]
pub enum Kind {
    /// A value that only grows.
    Counter,
    /// A value that may go up and down.
    Gauge,
}

/// The text of a `/metrics` response.
pub struct Exposition {
    text: String,
    /// How many series with the label `partition` one family may have.
    pub max_partition_series: usize,
    max_family_bytes: usize,
    max_bytes: usize,
    /// The number of families that lack series because of a limit.
    pub truncated: usize,
}

/// All samples with the same name. Prometheus requires them to be next to each other.
pub struct Family<'a> {
    exposition: &'a mut Exposition,
    name: &'a str,
    /// Where the samples begin in the text.
    start: usize,
    partition_series: usize,
    is_truncated: bool,
}

impl Exposition {
    pub fn new(max_partition_series: usize) -> Exposition {
        Exposition {
            text: String::new(),
            max_partition_series,
            max_family_bytes: max_family_bytes(),
            max_bytes: response_memory() / 2,
            truncated: 0,
        }
    }

    /// Writes the `HELP` and `TYPE` lines of a metric. Its samples are added through the result. `about` is not
    /// escaped, so it must be one line without backslashes.
    pub fn family<'a>(&'a mut self, name: &'a str, kind: Kind, about: &str) -> Family<'a> {
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
        };
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "# HELP {name} {about}\n# TYPE {name} {kind}");
        Family {
            start: self.text.len(),
            exposition: self,
            name,
            partition_series: 0,
            is_truncated: false,
        }
    }

    /// Adds a family with a single sample.
    pub fn single(&mut self, name: &'static str, kind: Kind, about: &str, value: impl Display) {
        self.family(name, kind, about).is(&[], value);
    }

    pub fn into_text(self) -> String {
        self.text
    }
}

impl Family<'_> {
    /// Adds a sample.
    pub fn is(&mut self, labels: &[(&str, &dyn Display)], value: impl Display) {
        // Those of `ottla_replica_*` are few, and report damage.
        if labels.iter().any(|(label, _)| *label == "partition") && !self.name.starts_with("ottla_replica_") {
            self.partition_series += 1;
        }
        if self.is_full() {
            self.exposition.truncated += usize::from(!self.is_truncated);
            self.is_truncated = true;
            return;
        }
        let text = &mut self.exposition.text;
        text.push_str(self.name);
        for (index, (label, value)) in labels.iter().enumerate() {
            text.extend([if index == 0 { "{" } else { "," }, label, "=\""]);
            let start = text.len();
            let _ = write!(text, "{value}");
            if text[start..].contains(['\\', '"', '\n']) {
                let value = text.split_off(start);
                text.push_str(&value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"));
            }
            text.push('"');
        }
        let end = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(text, "{end} {value}");
    }

    fn is_full(&self) -> bool {
        let exposition = &self.exposition;
        let bytes = exposition.text.len() - self.start;
        self.partition_series > exposition.max_partition_series
            || bytes > exposition.max_family_bytes
            || (bytes > MIN_FAMILY_BYTES && exposition.text.len() > exposition.max_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_families_are_cut_off_and_leave_room_for_small_ones() {
        let mut exposition = Exposition {
            max_family_bytes: 200_000,
            max_bytes: 300_000,
            ..Exposition::new(usize::MAX)
        };
        for name in ["first", "second", "third"] {
            let mut family = exposition.family(name, Kind::Gauge, "Large.");
            (0..1_000).for_each(|_| family.is(&[("group", &"g".repeat(1_000))], 1));
        }
        exposition.single("small", Kind::Gauge, "Small.", 1);
        assert_eq!(exposition.truncated, 3);
        let text = exposition.into_text();
        assert!(text.len() < 380_000 && text.ends_with("\nsmall 1\n"), "{}", text.len());
    }

    #[test]
    fn metrics_are_written_in_the_prometheus_text_format() {
        let mut exposition = Exposition::new(usize::MAX);
        let mut family = exposition.family("size", Kind::Gauge, "How large it is.");
        family.is(&[("topic", &"a\"b\\"), ("partition", &3)], 7);
        exposition.single("all_total", Kind::Counter, "All.", 1.5);
        assert_eq!(
            exposition.into_text(),
            "# HELP size How large it is.\n# TYPE size gauge\nsize{topic=\"a\\\"b\\\\\",partition=\"3\"} 7\n\
             # HELP all_total All.\n# TYPE all_total counter\nall_total 1.5\n"
        );
    }
}
