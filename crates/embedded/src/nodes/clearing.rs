//! The light reset: ends all faults and empties the topics, without a restart.

use crate::error::Error;
use crate::nodes::{NodeState, Nodes, TIMEOUT, retry};
use ottla_decisions::metadata::{Image, Topic};
use std::time::Duration;
use tokio::time::timeout;

/// How long a Produce request may take once its rule is gone.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

impl Nodes {
    pub async fn clear(&self) -> Result<(), Error> {
        let _changing = self.change().await?;
        self.check_is_whole_cluster().await?;
        let late = |_| {
            Error::Timeout(
                "The topics were not emptied in time. Each partition needs a leader, and enough in-sync replicas"
                    .into(),
            )
        };
        timeout(TIMEOUT, self.end_faults_and_empty_topics())
            .await
            .map_err(late)?
    }

    async fn end_faults_and_empty_topics(&self) -> Result<(), Error> {
        let _fetches = self.faults.as_ref().map(|faults| faults.hold_fetches());
        self.faults.iter().for_each(|faults| faults.remove(None));
        self.revive_nodes().await?;
        if let Some(faults) = &self.faults {
            // The records of requests that were held belong to the test before.
            retry(RELEASE_TIMEOUT, || async {
                Ok((!faults.delays_a_producer()).then_some(()))
            })
            .await?;
            faults.clear();
        }
        retry(2 * TIMEOUT, || async { Ok(self.empty_topics().await) }).await?;
        for broker in self.broker_ids() {
            self.run(broker, |node| node.free_cleared()).await;
        }
        Ok(())
    }

    async fn revive_nodes(&self) -> Result<(), Error> {
        if self
            .statuses()
            .iter()
            .all(|node| node.state == NodeState::Running && !node.is_isolated)
        {
            return Ok(());
        }
        self.heal_all();
        for member in &self.members {
            member.resume();
            if member.state() == NodeState::Dead {
                drop(member.start(self.start_options(&[]))?);
            }
        }
        self.update_proxies(None);
        for member in &self.members {
            member.until_serving().await?;
        }
        self.settle().await;
        Ok(())
    }

    /// `None` if a leader has changed meanwhile, because its partition may have been missed.
    async fn empty_topics(&self) -> Option<()> {
        let before = self.images().await;
        for broker in self.broker_ids() {
            self.run(broker, |node| node.clear_topics()).await?.ok()?;
        }
        let (_, after) = self.image().await.ok()?;
        let is_unchanged = |image: &Image| {
            image.topics().all(|topic| {
                after
                    .topic(&topic.name)
                    .is_none_or(|now| leader_epochs(topic).eq(leader_epochs(now)))
            })
        };
        before
            .iter()
            .all(|(_, image)| image.offset == after.offset || is_unchanged(image))
            .then_some(())
    }
}

fn leader_epochs(topic: &Topic) -> impl Iterator<Item = i32> {
    topic.partitions().iter().map(|partition| partition.leader_epoch)
}
