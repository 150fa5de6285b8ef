//! The metrics that clients have pushed to this broker.

use crate::monitoring::exposition::{Exposition, Kind};
use crate::telemetry::ClientMetrics;
use ottla_types::clock::Uptime;
use std::fmt::Display;

pub fn write(metrics: &ClientMetrics, now: Uptime, exposition: &mut Exposition) {
    for (name, known) in metrics.families(now) {
        let kind = if known.is_counter { Kind::Counter } else { Kind::Gauge };
        let mut family = exposition.family(&name, kind, "Pushed by clients.");
        for sample in known.samples {
            let labels = sample
                .labels()
                .map(|(label, text)| (label.as_str(), text as &dyn Display));
            // The `Debug` format writes very large and very small numbers with an exponent.
            family.is(&Vec::from_iter(labels), format_args!("{:?}", sample.value));
        }
    }
}
