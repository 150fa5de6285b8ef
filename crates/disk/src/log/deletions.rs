//! The renamed files of a log that wait for `file.delete.delay.ms`, which gives running reads time to finish.

use crate::log::dirs::schedule::NEVER;
use ottla_types::Timestamp;
use ottla_types::clock::ClockStep;
use std::path::PathBuf;

/// Files to delete, each with the time at which it may go.
#[derive(Default)]
pub(crate) struct Deletions(Vec<(Timestamp, PathBuf)>);

impl Deletions {
    pub fn add(&mut self, files: Vec<PathBuf>, due: Timestamp) {
        self.0.extend(files.into_iter().map(|path| (due, path)));
    }

    pub fn next_due(&self) -> Timestamp {
        self.0.iter().map(|(due, _)| *due).min().unwrap_or(NEVER)
    }

    pub fn take_due(&mut self, now: Timestamp) -> Vec<PathBuf> {
        let (due, later): (Vec<_>, _) = std::mem::take(&mut self.0).into_iter().partition(|(at, _)| *at <= now);
        self.0 = later;
        due.into_iter().map(|(_, path)| path).collect()
    }

    pub fn clock_was_set(&mut self, step: ClockStep) {
        self.0.iter_mut().for_each(|(due, _)| *due = step.due(*due));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_is_due_once_and_not_before_its_time() {
        let mut deletions = Deletions::default();
        deletions.add(vec!["late".into()], 20);
        deletions.add(vec!["early".into()], 10);
        assert_eq!(deletions.take_due(19), [PathBuf::from("early")]);
        assert_eq!(deletions.next_due(), 20);
    }
}
