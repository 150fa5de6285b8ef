//! Consumers that commit offsets. Every later coordinator must still have an acknowledged commit.

use crate::client::{Client, GROUP};
use crate::cluster::losses;
use crate::history::History;
use crate::topics::NUMBERS;
use ottla_messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_messages::offset_commit_response::OffsetCommitResponse;
use ottla_messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestTopic};
use ottla_messages::offset_fetch_response::OffsetFetchResponse;
use ottla_system::Instant;
use ottla_system::simulated::{net, random};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// Longer than any host is paused or disconnected.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A consumer that commits offsets for a group.
pub struct Committer {
    pub group: String,
    pub history: Arc<History>,
}

impl Committer {
    /// Commits increasing offsets and sometimes checks the committed offset.
    pub async fn run(self, stop: watch::Receiver<bool>) {
        let mut client = Client::new(&self.group, NUMBERS.name);
        // The last offset that was sent, and the last one that was acknowledged.
        let mut tried = 0;
        let mut done = -1;
        let mut before = losses();
        // Commits that the network may deliver after later ones. They set the offset back, as in Kafka.
        let mut delayed = Vec::new();
        while !*stop.borrow() {
            tried += 1;
            let code = self.commit(&mut client, tried).await;
            if code.is_none() && net::has_lost_packets() {
                delayed.push(tried);
            }
            if before != losses() {
                // A single node may have lost commits that it had not flushed.
                (before, done) = (losses(), -1);
            } else if code == Some(0) {
                done = tried;
                self.history.note(format_args!("{} is at {done}", self.group));
            }
            if random::once_in(4) {
                self.check(&mut client, done, tried, &delayed).await;
            }
            sleep(Duration::from_millis(random::below(1_000))).await;
        }
        let done = if before == losses() { done } else { -1 };
        self.check(&mut client, done, tried, &delayed).await;
    }

    /// Commits the given number of offsets, and retries each until it is acknowledged.
    pub async fn commit_often(self, times: i64) {
        let mut client = Client::new(&self.group, NUMBERS.name);
        for offset in 1..=times {
            while self.commit(&mut client, offset).await != Some(0) {
                sleep(Duration::from_millis(100)).await;
            }
        }
        self.history
            .note(format_args!("{} has committed {times} times", self.group));
    }

    /// Checks the committed offset. A former coordinator may return old offsets until it learns that it was replaced,
    /// so the check is repeated. Nothing is committed meanwhile: a lost commit would stay lost.
    async fn check(&self, client: &mut Client, done: i64, tried: i64, delayed: &[i64]) {
        let until = Instant::now() + TIMEOUT;
        let before = losses();
        loop {
            let found = committed(client, &self.group).await;
            if (done..=tried).contains(&found) || delayed.contains(&found) || before != losses() {
                return;
            }
            let group = &self.group;
            let told = format!("{group} is at {found}, had committed {done} and tried {tried}");
            if Instant::now() > until {
                return self.history.wrong(told);
            }
            self.history.note(told);
            sleep(Duration::from_millis(500)).await;
        }
    }

    async fn commit(&self, client: &mut Client, offset: i64) -> Option<i16> {
        let coordinator = client.coordinator(&self.group, GROUP).await;
        send_commit(client, coordinator, &commit_request(&self.group, offset)).await
    }
}

/// Returns the error code, or `None` without a response.
pub async fn send_commit(client: &mut Client, coordinator: i32, request: &OffsetCommitRequest) -> Option<i16> {
    let answer: OffsetCommitResponse = client.ask(coordinator, request, 9).await.ok()?;
    Some(answer.topics.first()?.partitions.first()?.error_code)
}

pub fn commit_request(group: &str, offset: i64) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group_id: group.into(),
        topics: vec![OffsetCommitRequestTopic {
            name: NUMBERS.name.into(),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: offset,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Committed offset of a group; repeats the request until a coordinator answers.
pub async fn committed(client: &mut Client, group: &str) -> i64 {
    loop {
        let coordinator = client.coordinator(group, GROUP).await;
        match fetch_offset(client, coordinator, group, 0).await {
            Some(offset) => return offset,
            None => sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Asks once for the committed offset of a partition of `NUMBERS`.
pub async fn fetch_offset(client: &mut Client, coordinator: i32, group: &str, index: i32) -> Option<i64> {
    let request = OffsetFetchRequest {
        group_id: group.into(),
        topics: Some(vec![OffsetFetchRequestTopic {
            name: NUMBERS.name.into(),
            partition_indexes: vec![index],
        }]),
        require_stable: true,
        ..Default::default()
    };
    let answer: OffsetFetchResponse = client.ask(coordinator, &request, 7).await.ok()?;
    let found = answer.topics.first()?.partitions.first()?;
    (answer.error_code == 0 && found.error_code == 0).then_some(found.committed_offset)
}
