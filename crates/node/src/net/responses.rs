//! Responses that are ready and leave with one write.

use crate::session::request_times::Timing;
use ottla_messages::writer::Part;

/// The bytes of some responses, with the times of their requests.
#[derive(Default)]
pub struct Responses {
    pub parts: Vec<Part>,
    /// Empty if request times are not measured. It keeps its memory after a write, so that measuring does not allocate
    /// for each request.
    pub timings: Vec<Timing>,
}

impl Responses {
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    pub fn add(&mut self, parts: Vec<Part>, timing: Option<Timing>) {
        self.parts.extend(parts);
        self.timings.extend(timing);
    }
}
