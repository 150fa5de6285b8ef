//! Tells whether this broker's metadata is current.

use crate::quorum::observer::Published;
use crate::quorum::replica::QuorumHandle;
use ottla_types::clock::Uptime;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How often to check whether the active controller has answered.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The two stages that metadata passes on a broker.
pub struct CurrentMetadata {
    pub quorum: QuorumHandle,
    pub published: Arc<Published>,
}

impl CurrentMetadata {
    /// Waits until this broker has applied all metadata that was committed at this time.
    pub async fn catch_up_with(&self, time: Uptime) {
        while self.quorum.status().current_as_of <= Some(time) {
            sleep(POLL_INTERVAL).await;
        }
        self.published.wait_for(self.quorum.status().committed - 1).await;
    }
}
