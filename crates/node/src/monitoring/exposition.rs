//! Prometheus's text format: families of samples, each with its type and a description.

use std::fmt::{Display, Write};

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
    /// The number of families that have more.
    pub truncated: usize,
}

/// All samples with the same name. Prometheus requires them to be next to each other.
pub struct Family<'a> {
    exposition: &'a mut Exposition,
    name: &'a str,
    partition_series: usize,
}

impl Exposition {
    pub fn new(max_partition_series: usize) -> Exposition {
        Exposition {
            text: String::new(),
            max_partition_series,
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
            exposition: self,
            name,
            partition_series: 0,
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
            let max = self.exposition.max_partition_series;
            self.exposition.truncated += usize::from(self.partition_series == max);
            self.partition_series += 1;
            if self.partition_series > max {
                return;
            }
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
}

#[cfg(test)]
mod tests {
    use super::*;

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
