//! Tests of streams groups, and the helpers that they share.

mod assignor;
mod local_state;
mod members;
mod offsets;
mod random;
mod records;
mod static_members;
mod topologies;

use crate::group::streams::{StreamsHeartbeat, StreamsRequest, StreamsStatus};
use crate::group::testing::{Driver, client};
use crate::group::{Command, Refusal, Reply};
use crate::metadata::testing::Cluster;
use ottla_messages::streams_group_describe_response::DescribedGroup;
use ottla_messages::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest as Request, Subtopology, TaskIds, TopicInfo, Topology,
};
use ottla_messages::streams_group_heartbeat_response::{self as response, StreamsGroupHeartbeatResponse as Response};
use ottla_types::ErrorCode;
use std::sync::Arc;

const SESSION_MS: i64 = 45_000;
const REBALANCE_MS: i64 = 30_000;

/// A coordinator and the cluster around it. Unless a test says otherwise, assignments are not delayed.
struct World {
    driver: Driver,
    cluster: Cluster,
}

impl World {
    fn new(topics: &[(&str, usize)]) -> World {
        World::with(topics, &[])
    }

    fn with(topics: &[(&str, usize)], config: &[(&str, &str)]) -> World {
        let at_once = [
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("group.streams.assignment.interval.ms", "0"),
        ];
        let mut world = World {
            driver: Driver::with(&[&at_once, config].concat()),
            cluster: Cluster::default(),
        };
        for (name, partitions) in topics {
            world.change(|cluster| cluster.topic(name, *partitions));
        }
        world
    }

    fn change<T>(&mut self, change: impl FnOnce(&mut Cluster) -> T) -> T {
        let result = change(&mut self.cluster);
        self.driver.world.image = Arc::new(self.cluster.image());
        result
    }

    fn outcome(&mut self, request: Request) -> Result<StreamsHeartbeat, Refusal> {
        let request = Box::new(StreamsRequest::new(request, 1)?);
        match self.driver.run(Command::StreamsHeartbeat(client(0), request)) {
            Reply::StreamsHeartbeat(result) => result,
            _ => panic!("not the reply to a heartbeat"),
        }
    }

    fn send(&mut self, request: Request) -> Response {
        self.outcome(request).unwrap().response
    }

    fn error(&mut self, request: Request) -> ErrorCode {
        self.outcome(request)
            .err()
            .map_or(ErrorCode::None, |refusal| refusal.error)
    }

    fn describe(&mut self) -> Result<DescribedGroup, ErrorCode> {
        match self.driver.run(Command::DescribeStreams("g".into())) {
            Reply::DescribeStreams(result) => result.map_err(|refusal| refusal.error),
            _ => panic!("not a description"),
        }
    }

    fn state(&mut self) -> String {
        self.describe().unwrap().group_state.into()
    }
}

fn reading(id: &str, sources: &[&str]) -> Subtopology {
    Subtopology {
        subtopology_id: id.into(),
        source_topics: sources.iter().map(|name| (*name).into()).collect(),
        ..Default::default()
    }
}

fn internal(name: &str, partitions: i32) -> TopicInfo {
    TopicInfo {
        name: name.into(),
        partitions,
        ..Default::default()
    }
}

/// Subtopology `0` reads the topic `t`.
fn stateless() -> Vec<Subtopology> {
    vec![reading("0", &["t"])]
}

/// The same with a store, whose changelog is the topic `log`.
fn stateful() -> Vec<Subtopology> {
    vec![Subtopology {
        state_changelog_topics: vec![internal("log", 0)],
        ..reading("0", &["t"])
    }]
}

/// The member is alone in its process.
fn join(member: &str, subtopologies: Vec<Subtopology>) -> Request {
    Request {
        rebalance_timeout_ms: REBALANCE_MS as i32,
        topology: Some(Topology {
            epoch: 0,
            subtopologies,
        }),
        process_id: Some(member.into()),
        ..owning(member, 0, &[], &[])
    }
}

fn beat(member: &str, member_epoch: i32) -> Request {
    Request {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        ..Default::default()
    }
}

/// A heartbeat with the member's tasks of subtopology `0`.
fn owning(member: &str, epoch: i32, active: &[i32], standby: &[i32]) -> Request {
    let list = |partitions: &[i32]| {
        let entry = TaskIds {
            subtopology_id: "0".into(),
            partitions: partitions.to_vec(),
        };
        Some(Vec::from_iter((!partitions.is_empty()).then_some(entry)))
    };
    Request {
        active_tasks: list(active),
        standby_tasks: list(standby),
        warmup_tasks: list(&[]),
        ..beat(member, epoch)
    }
}

/// The partitions in a list of tasks. `None` if the response leaves the list out.
fn partitions(tasks: &Option<Vec<response::TaskIds>>) -> Option<Vec<i32>> {
    Some(
        tasks
            .as_ref()?
            .iter()
            .flat_map(|entry| entry.partitions.clone())
            .collect(),
    )
}

/// The member epoch and the active tasks.
fn given(response: &Response) -> (i32, Option<Vec<i32>>) {
    (response.member_epoch, partitions(&response.active_tasks))
}

fn detail(response: &Response, wanted: StreamsStatus) -> Option<String> {
    let mut statuses = response.status.iter().flatten();
    let status = statuses.find(|status| status.status_code == wanted.code())?;
    Some(status.status_detail.to_string())
}
