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
#[derive(Default)]
pub struct Exposition {
    text: String,
}

/// All samples with the same name. Prometheus requires them to be next to each other.
pub struct Family<'a> {
    text: &'a mut String,
    name: &'a str,
}

impl Exposition {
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
            text: &mut self.text,
            name,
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
        self.text.push_str(self.name);
        for (index, (label, text)) in labels.iter().enumerate() {
            self.text.push(if index == 0 { '{' } else { ',' });
            let text = text
                .to_string()
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n");
            let _ = write!(self.text, "{label}=\"{text}\"");
        }
        let end = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.text, "{end} {value}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_written_in_the_prometheus_text_format() {
        let mut exposition = Exposition::default();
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
