//! Handles rebalances of the consumer's group.

use crate::client::consumer::consumer_protocol::{Partitions, Target};
use crate::client::consumer::{AssignmentChange, Consumer, Partition, Start, Subscription};
use crate::client::coordinators::is_retriable;
use crate::client::failure::ClientError;
use compact_str::CompactString;
use ottla_messages::metadata_response::MetadataResponse;
use ottla_system as system;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a rebalance waits for the commit of the partitions that are given up.
const LAST_COMMIT: Duration = Duration::from_secs(8);

impl Consumer {
    /// Sets `must_join` if the subscribed topics have changed or, for the leader of a classic group, their numbers of
    /// partitions.
    pub(super) fn watch_topics(&mut self, response: &MetadataResponse) {
        let mut topics: Vec<CompactString> = match &self.subscription {
            Subscription::None => return,
            Subscription::Topics(topics) => topics.clone(),
            Subscription::Pattern(pattern) => {
                let shown = response
                    .topics
                    .iter()
                    .filter(|topic| !(topic.is_internal && self.settings.exclude_internal));
                let names = shown.filter_map(|topic| topic.name.clone());
                names.filter(|name| pattern.is_match(name)).collect()
            }
        };
        topics.sort();
        self.must_join |= topics != self.topics;
        self.topics = topics;
        let Some(counted) = &self.counted else { return };
        let has_changed = response.topics.iter().any(|topic| {
            let name = topic
                .name
                .as_ref()
                .filter(|name| self.topics.contains(name) || counted.contains_key(*name));
            name.is_some_and(|name| topic.error_code == 0 && counted.get(name) != Some(&topic.partitions.len()))
        });
        self.must_join |= has_changed;
    }

    /// A rebalance with the classic protocol. It is eager: the consumer gives up all partitions before it joins.
    pub(super) async fn rejoin(&mut self) -> Result<(), ClientError> {
        self.commit_before_others_read().await;
        self.give_up(|_| true);
        let Some(member) = &mut self.member else {
            return Ok(());
        };
        let joined = member.join(&mut self.client, &self.topics).await?;
        self.must_join = false;
        self.counted = joined.counted;
        for (topic, index) in &joined.assigned {
            self.assign(topic, *index, Start::Committed);
        }
        self.changes
            .push((system::date(), AssignmentChange::Assigned(joined.assigned)));
        self.learn().await
    }

    /// Revokes and takes partitions until the consumer has the assignment that its group wants.
    /// With the consumer protocol, partitions that stay are kept. Each further round reports the new state, which tells
    /// the coordinator that the revoked partitions are free for other members.
    pub(super) async fn reconcile(&mut self) -> Result<(), ClientError> {
        loop {
            let owned: Partitions = self.partitions.iter().map(Partition::named).collect();
            let Some(member) = &mut self.member else {
                return Ok(());
            };
            let is_first = member.generation().1.is_empty();
            let target = match member.reconcile(&mut self.client, &self.topics, &owned).await? {
                Target::Begin => {
                    self.give_up(|_| true);
                    continue;
                }
                Target::Have(target) => target,
            };
            // The first assignment is reported to the application even if it is empty.
            if target == owned && !is_first {
                break;
            }
            self.commit_before_others_read().await;
            self.give_up(|partition| !target.contains(partition));
            let added: Vec<_> = target.difference(&owned).cloned().collect();
            for (topic, index) in &added {
                self.assign(topic, *index, Start::Committed);
            }
            self.changes.push((system::date(), AssignmentChange::Assigned(added)));
        }
        self.must_join = false;
        self.learn().await
    }

    async fn commit_before_others_read(&mut self) {
        // If the commit fails, the new owners read some records again.
        let _ = timeout(LAST_COMMIT, self.commit_automatically()).await;
    }

    /// Commits if automatic commits are on, and repeats that while the coordinator moves or loads.
    async fn commit_automatically(&mut self) {
        while self.settings.auto_commit.is_some()
            && self.commit().await.is_err_and(|failure| is_retriable(failure.code))
        {
            sleep(self.settings.retry_backoff).await;
        }
    }

    /// Stops reading these partitions, drops their fetched records, and reports them as revoked.
    fn give_up(&mut self, is_lost: impl Fn(&(CompactString, i32)) -> bool) {
        let lost = self.partitions.extract_if(.., |partition| is_lost(&partition.named()));
        let lost: Vec<_> = lost.map(|partition| partition.named()).collect();
        if lost.is_empty() {
            return;
        }
        self.chunks.retain(|chunk| {
            !lost
                .iter()
                .any(|(topic, index)| chunk.topic == *topic && chunk.partition == *index)
        });
        self.changes.push((system::date(), AssignmentChange::Revoked(lost)));
    }

    /// Commits once more if automatic commits are on, and leaves the group. The caller sets a time limit.
    pub(super) async fn commit_and_leave(&mut self) {
        self.commit_automatically().await;
        if let Some(member) = &mut self.member {
            member.leave(&mut self.client).await;
        }
    }
}
