//! An administrator that constantly moves replicas between the log dirs of their brokers.

use crate::client::Client;
use crate::configs::{BROKER, set_config};
use crate::history::History;
use crate::tier;
use crate::topics::{INTERNAL, NUMBERS, all_partitions};
use crate::{again, log_dirs};
use ottla_messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use ottla_messages::alter_replica_log_dirs_response::AlterReplicaLogDirsResponse;
use ottla_messages::describe_log_dirs_request::DescribeLogDirsRequest;
use ottla_messages::describe_log_dirs_response::DescribeLogDirsResponse;
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::random;
use ottla_types::topics::REMOTE_LOG_METADATA;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// An administrator with its own client.
pub struct DirMover {
    client: Client,
    history: Arc<History>,
}

impl DirMover {
    pub fn new(history: Arc<History>) -> DirMover {
        DirMover {
            client: Client::new("mover", NUMBERS.name),
            history,
        }
    }

    pub async fn run(mut self, stop: watch::Receiver<bool>) {
        if random::once_in(2) {
            self.throttle(2_000 + random::below(8_000)).await;
        }
        while !*stop.borrow() {
            self.move_some(Client::anybody() as HostId, 5).await;
            sleep(Duration::from_millis(random::below(3_000))).await;
        }
        self.throttle(1 << 30).await;
    }

    /// Limits the rate of moves on all brokers. Slow moves take some seconds, so that faults hit them halfway.
    async fn throttle(&mut self, bytes_per_second: u64) {
        let name = "replica.alter.log.dirs.io.max.bytes.per.second";
        set_config(BROKER, "", name, &bytes_per_second.to_string()).await;
        self.history
            .note(format_args!("moves copy {bytes_per_second} bytes per second"));
    }

    /// Moves about one in `share` replicas of a broker to one of its log dirs. That redirects or cancels their earlier
    /// moves.
    pub async fn move_some(&mut self, node: HostId, share: u64) {
        if let Some(target) = log_dirs::any(&log_dirs::all(node)) {
            self.move_to(node, &target, share).await;
        }
    }

    /// Like `move_some`, to a given log dir.
    pub async fn move_to(&mut self, node: HostId, target: &Path, share: u64) {
        let written = all_partitions().map(|partition| (partition.topic.name, partition.index));
        let internal = INTERNAL.into_iter().chain(tier::is_on().then_some(REMOTE_LOG_METADATA));
        let internal = internal.flat_map(|topic| [(topic, 0), (topic, 1)]);
        let all = written.chain(internal).chain([(again::NAME, 0)]);
        let moved: Vec<(&str, i32)> = all.filter(|_| random::once_in(share)).collect();
        let topics = moved.iter().map(|(topic, index)| AlterReplicaLogDirTopic {
            name: (*topic).into(),
            partitions: vec![*index],
        });
        let request = AlterReplicaLogDirsRequest {
            dirs: vec![AlterReplicaLogDir {
                path: target.display().to_string().into(),
                topics: topics.collect(),
            }],
        };
        let target = log_dirs::name(target);
        self.history.note(format_args!("{moved:?} are to move to {target}"));
        // The answer is ignored, because no record may be lost whether the moves begin or not.
        let _: Result<AlterReplicaLogDirsResponse, _> = self.client.ask(node.into(), &request, 2).await;
    }

    /// Returns once all log dirs of a broker are online and all its moves have ended.
    pub async fn await_moves(&mut self, node: HostId) {
        let request = DescribeLogDirsRequest {
            topics: None,
            ..DescribeLogDirsRequest::default()
        };
        loop {
            let answer: Result<DescribeLogDirsResponse, _> = self.client.ask(node.into(), &request, 4).await;
            if let Ok(answer) = answer {
                let offline = answer.results.iter().filter(|dir| dir.error_code != 0).count();
                let topics = answer.results.iter().flat_map(|dir| &dir.topics);
                let moving = topics.filter(|topic| topic.partitions.iter().any(|replica| replica.is_future_key));
                let moving: Vec<&str> = moving.map(|topic| topic.name.as_str()).collect();
                if offline == 0 && moving.is_empty() {
                    return;
                }
                self.history.note(format_args!(
                    "{node} has {offline} offline log dirs and moves {moving:?}"
                ));
            }
            sleep(Duration::from_millis(500)).await;
        }
    }
}
