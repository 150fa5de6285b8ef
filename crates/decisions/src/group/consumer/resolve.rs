//! The regular expressions of a group's members, and the topics that they match.
//!
//! A background task matches them, so that the heartbeat with a new pattern does not take long. All patterns of a
//! group are matched together, so that new topics cause a single rebalance instead of one for each pattern.

use crate::group::VisibleTopics;
use crate::group::consumer::index::{decrease, increase};
use crate::group::consumer::regex_resolution::ResolvedRegex;
use crate::group::consumer::target::HeartbeatSender;
use crate::group::consumer::{Changes, ConsumerGroup, Note, Resolved, Timer};
use crate::group::membership::Refusal;
use crate::group::sorted::SortedMap;
use crate::metadata::{CoordinatorInputs, Image};
use compact_str::CompactString;
use ottla_types::{ErrorCode, Offset};
use std::sync::Arc;

/// Minimum time between two rounds of matching for one group.
const MIN_INTERVAL_MS: i64 = 10_000;

/// Replaces the group's metadata hash when matches have changed, so that the next comparison increases the group epoch.
/// It is in the log because the group may be loaded again before all matches are written.
const OUTDATED_HASH: i64 = -1;

/// How a heartbeat has changed the member's pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegexChange {
    None,
    /// The member has a new pattern, whose topics are not known yet.
    Unknown,
    /// The member's pattern has changed, and the matching topics are known already.
    Known,
}

impl ConsumerGroup {
    /// Stores the member's pattern, and starts matching if it is time.
    pub(super) fn change_regex(
        &mut self,
        world: &CoordinatorInputs,
        sender: &HeartbeatSender<'_>,
        changes: &mut Changes,
    ) -> Result<RegexChange, Refusal> {
        let (old, new) = (sender.member.about.regex(), sender.about.regex());
        let mut change = RegexChange::None;
        let mut needed = false;
        if sender.member.about.regex != sender.about.regex {
            change = RegexChange::Unknown;
            // The last member that used the old pattern takes its matches away.
            if let Some(old) = old.filter(|old| self.index.members_with(old) == 1) {
                changes.records.push(self.regex_record(old, None));
            }
            match new {
                // Only a pattern that is new to the group can be invalid; the others were checked before.
                Some(new) if self.index.members_with(new) == 0 => {
                    sender.fault.map_or(Ok(()), |why| Err(invalid(new, why)))?;
                    needed = true;
                }
                Some(new) if self.resolved.contains_key(new) => change = RegexChange::Known,
                None if old.is_some() => change = RegexChange::Known,
                _ => {}
            }
        }
        if (needed || !self.index.regexes.is_empty()) && self.is_time_to_resolve(world, sender, needed) {
            changes.timers.push((Timer::Resolve, Some(world.uptime)));
            self.soft.visible = Some(sender.visible.clone());
        }
        Ok(change)
    }

    /// Whether to match the patterns again: because one is new (`needed`) or has no result, the results are old, or
    /// topics were created or deleted. Never while a round is running or within `MIN_INTERVAL_MS` of the last.
    fn is_time_to_resolve(&mut self, world: &CoordinatorInputs, sender: &HeartbeatSender<'_>, needed: bool) -> bool {
        let last = self.resolved.values().map(|resolved| resolved.timestamp).max();
        let last = last.max(self.soft.write_failed_at);
        // A time in the future means that the clock was set back. It counts as long ago.
        let within = |interval| last.is_some_and(|last| (0..=interval).contains(&(world.now - last)));
        if self.soft.is_resolving || within(MIN_INTERVAL_MS) {
            return false;
        }
        let mut regexes = self.index.regexes.clone();
        sender
            .member
            .about
            .regex()
            .into_iter()
            .for_each(|old| decrease(&mut regexes, old));
        sender
            .about
            .regex()
            .into_iter()
            .for_each(|new| increase(&mut regexes, new));
        let interval = i64::from(self.settings(world).regex_refresh_interval_ms);
        let is_old = !within(interval);
        let unresolved = regexes.len() != self.resolved.len();
        !regexes.is_empty() && (needed || is_old || unresolved || self.topics_differ(&world.image))
    }

    /// Whether topics were created or deleted since the patterns were last matched.
    fn topics_differ(&self, image: &Image) -> bool {
        self.soft.resolved_topics != Some(image.topic_ids_hash())
    }

    /// Starts a background task that matches all patterns of the group against all topics.
    pub(super) fn resolve(&mut self) -> Changes {
        let patterns: Vec<CompactString> = self.index.regexes.keys().cloned().collect();
        self.soft.is_resolving = !patterns.is_empty();
        Changes {
            patterns,
            ..Changes::default()
        }
    }

    /// Which topics the patterns may match: those that the member that started the matching is authorized to see.
    pub fn visible(&self) -> Option<&VisibleTopics> {
        self.soft.visible.as_ref()
    }

    /// Whether a background task is matching patterns against topics.
    pub fn is_resolving(&self) -> bool {
        self.soft.is_resolving
    }

    /// Stores the matches of some patterns. `version` is the offset of the image that they were matched against.
    pub fn learn(&self, world: &CoordinatorInputs, piece: Vec<ResolvedRegex>, version: Offset) -> Changes {
        let mut changes = Changes::default();
        let mut changed = false;
        for (regex, topics) in piece {
            // The last member with this pattern may have left in the meantime.
            if self.index.members_with(&regex) == 0 {
                continue;
            }
            let before = self.resolved.get(&regex).map(|before| &before.topics);
            // The first result counts even if it is empty, because the member may have given up topics for this pattern
            // (KAFKA-21409).
            changed |= before.is_none_or(|before| **before != topics);
            let now = Resolved {
                topics: Arc::new(topics),
                version,
                timestamp: world.now,
            };
            changes.records.push(self.regex_record(&regex, Some(&now)));
        }
        if changed {
            changes
                .records
                .push(self.epoch_record(self.membership.epoch, OUTDATED_HASH));
        }
        changes
    }

    /// Called when the matches could not be written. This delays the next round of matching.
    pub fn note_failed_resolution(&mut self, world: &CoordinatorInputs) {
        self.soft.write_failed_at = Some(world.now);
    }

    /// Called when all matches are stored. Increases the group epoch if anything has changed.
    pub fn finish_resolving(&mut self, world: &CoordinatorInputs, image: &Image) -> Changes {
        (self.soft.is_resolving, self.soft.visible) = (false, None);
        self.soft.resolved_topics = Some(image.topic_ids_hash());
        let mut changes = Changes::default();
        let hash = self.soft.hashes.group_hash(&world.image, self.index.topics.keys());
        if hash != self.membership.metadata_hash {
            let epoch = self.membership.epoch.saturating_add(1);
            changes.records.push(self.epoch_record(epoch, hash));
            changes.notes.push(Note::Checked(world.image.offset));
        }
        changes
    }

    /// The group's topics after the change of this member's subscription.
    pub(super) fn topics_with(&self, sender: &HeartbeatSender<'_>) -> SortedMap<CompactString, usize> {
        let before = &sender.member.about;
        let now = sender.about;
        let mut topics = self.index.topics.clone();
        before.topics.iter().for_each(|topic| decrease(&mut topics, topic));
        let last = before
            .regex()
            .filter(|regex| Some(*regex) != now.regex() && self.index.members_with(regex) == 1);
        let matched = last.and_then(|regex| self.resolved.get(regex));
        let matched = matched.into_iter().flat_map(|resolved| resolved.topics.iter());
        matched.for_each(|topic| decrease(&mut topics, topic));
        now.topics.iter().for_each(|topic| increase(&mut topics, topic));
        topics
    }
}

fn invalid(regex: &str, why: &str) -> Refusal {
    let message = format!("SubscribedTopicRegex `{regex}` is not a valid regular expression: {why}.");
    Refusal::new(ErrorCode::InvalidRegularExpression, message)
}
