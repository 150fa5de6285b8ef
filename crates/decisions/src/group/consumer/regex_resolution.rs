//! Matches a group's patterns against the names of all topics. This may take long, so it runs as a background task.
//!
//! Each step matches one pattern, so that several groups can take turns. The results are written in pieces that fit
//! into a batch.

use crate::group::VisibleTopics;
use crate::group::consumer::regex::Pattern;
use crate::metadata::Image;
use compact_str::CompactString;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A pattern and the topics that it matches.
pub type ResolvedRegex = (CompactString, BTreeSet<CompactString>);

/// State of the background task for one group.
pub struct RegexResolution {
    /// The image when the task began. All patterns are matched against it.
    pub image: Arc<Image>,
    /// Patterns that are still to be matched.
    patterns: Vec<CompactString>,
    visible: VisibleTopics,
    /// Results that are still to be written.
    found: Vec<ResolvedRegex>,
}

impl RegexResolution {
    pub fn new(image: Arc<Image>, patterns: Vec<CompactString>, visible: VisibleTopics) -> RegexResolution {
        RegexResolution {
            image,
            patterns,
            visible,
            found: Vec::new(),
        }
    }

    /// Matches one more pattern. This is the step that runs in the background.
    pub fn go_on(mut self) -> RegexResolution {
        if let Some(pattern) = self.patterns.pop() {
            let topics = matching(&self.image, &pattern, &self.visible);
            self.found.push((pattern, topics));
        }
        self
    }

    pub fn has_matched_all(&self) -> bool {
        self.patterns.is_empty()
    }

    /// Returns the next results to write: at least one, and at most `room` bytes together with a record for the group's
    /// epoch. Empty when everything is written.
    pub fn next_piece(&mut self, group: &str, room: usize) -> Vec<ResolvedRegex> {
        let around_record = AROUND_RECORD + group.len();
        let mut left = room.saturating_sub(around_record);
        let mut is_first = true;
        let fits = |(pattern, topics): &&ResolvedRegex| {
            let names: usize = topics.iter().map(|topic| topic.len() + AROUND_NAME).sum();
            let size = around_record + pattern.len() + names;
            let fits = std::mem::take(&mut is_first) || size <= left;
            left = left.saturating_sub(size);
            fits
        };
        let count = self.found.iter().rev().take_while(fits).count();
        self.found.split_off(self.found.len() - count)
    }
}

/// Bytes that a record needs for each topic name besides the name itself.
const AROUND_NAME: usize = 3;
/// Bytes that a record needs besides the group id, the pattern and the topic names.
const AROUND_RECORD: usize = 64;

/// The names of the visible topics that match the pattern.
fn matching(image: &Image, regex: &str, visible: &VisibleTopics) -> BTreeSet<CompactString> {
    // The pattern was checked when a member sent it. But the log may come from another implementation that accepts
    // more.
    let Ok(pattern) = Pattern::compile(regex) else {
        return BTreeSet::new();
    };
    let names = image.topics().map(|topic| &topic.name);
    let matched = names.filter(|name| pattern.matches(name) && visible.has(name));
    matched.cloned().collect()
}
