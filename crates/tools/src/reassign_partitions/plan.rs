//! The JSON plan that lists the replicas of each partition and their log dirs.
//!
//! `log_dirs` is optional, and has one entry for each replica:
//!
//! ```text
//! {"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [1, 2], "log_dirs": ["any", "/data"]}]}
//! ```

use crate::reassign_partitions::{ReassignmentError, Replica, joined};
use ottla_client::client::partitions::TopicPartition;
use ottla_text::json::Json;
use ottla_types::NodeId;
use std::collections::BTreeMap;

/// Stands for a log dir that the broker chooses.
const ANY: &str = "any";

/// The brokers that have a replica of each partition.
pub type Assignment = BTreeMap<TopicPartition, Vec<NodeId>>;
/// The log dirs of replicas.
pub type Dirs = BTreeMap<Replica, String>;

/// A plan, as read from a file.
pub struct ReassignmentPlan {
    /// In the order of the file. A partition may occur twice, which `assignment` refuses.
    pub partitions: Vec<(TopicPartition, Vec<NodeId>)>,
    /// The wanted log dirs. Replicas whose log dir is `any` are not included.
    pub dirs: Dirs,
}

/// Checks the version of the file format. Only version 1 exists.
pub(super) fn check_version(json: &Json) -> Result<(), ReassignmentError> {
    match json.find("version")?.map_or(Ok(1), Json::as_int)? {
        1 => Ok(()),
        other => Err(format!("Not supported version field value {other}").into()),
    }
}

impl ReassignmentPlan {
    /// Parses a plan, and checks only its form. `--verify` and `--cancel` use it as it is, while `--execute` also calls
    /// `assignment`.
    pub(super) fn read(text: &str) -> Result<ReassignmentPlan, ReassignmentError> {
        let json = Json::parse(text).ok_or_else(|| "The input string is not a valid JSON".to_owned())?;
        check_version(&json)?;
        let mut plan = ReassignmentPlan {
            partitions: Vec::new(),
            dirs: Dirs::new(),
        };
        let entries = json.find("partitions")?.map_or(Ok(&[][..]), Json::list)?;
        for entry in entries {
            let topic = entry.field("topic")?.as_text()?;
            let partition = TopicPartition::new(topic, entry.field("partition")?.as_int()?);
            let replicas: Vec<NodeId> = entry
                .field("replicas")?
                .list()?
                .iter()
                .map(Json::as_int)
                .collect::<Result<_, _>>()?;
            if let Some(dirs) = entry.find("log_dirs")? {
                let dirs: Vec<&str> = dirs.list()?.iter().map(Json::as_text).collect::<Result<_, _>>()?;
                if dirs.len() != replicas.len() {
                    return Err(format!(
                        "Size of replicas list {replicas:?} is different from size of log dirs list [{}] for partition {partition}",
                        dirs.join(", ")
                    ).into());
                }
                let named = replicas.iter().zip(dirs).filter(|(_, dir)| *dir != ANY);
                plan.dirs.extend(named.map(|(broker, dir)| {
                    let replica = Replica {
                        broker: *broker,
                        partition: partition.clone(),
                    };
                    (replica, dir.to_owned())
                }));
            }
            plan.partitions.push((partition, replicas));
        }
        Ok(plan)
    }

    /// Returns the plan for execution. Fails if something is missing or occurs twice.
    pub fn assignment(&self) -> Result<Assignment, String> {
        if self.partitions.is_empty() {
            return Err("Partition reassignment list cannot be empty".to_owned());
        }
        if self.partitions.iter().any(|(_, replicas)| replicas.is_empty()) {
            return Err("Partition replica list cannot be empty".to_owned());
        }
        let names: Vec<&TopicPartition> = self.partitions.iter().map(|(partition, _)| partition).collect();
        let again = duplicates(&names);
        if !again.is_empty() {
            return Err(format!(
                "Partition reassignment contains duplicate topic partitions: {}",
                joined(again)
            ));
        }
        let lists = self.partitions.iter().filter_map(|(partition, replicas)| {
            let again = duplicates(replicas);
            (!again.is_empty()).then(|| format!("{partition} contains multiple entries for {}", joined(again)))
        });
        let lists: Vec<String> = lists.collect();
        if lists.is_empty() {
            Ok(self.partitions.iter().cloned().collect())
        } else {
            Err(format!(
                "Partition replica lists may not contain duplicate entries: {}",
                lists.join(". ")
            ))
        }
    }
}

/// Items that occur more than once, each listed once.
pub fn duplicates<T: Ord + Clone>(items: &[T]) -> Vec<T> {
    let mut counts: BTreeMap<&T, usize> = BTreeMap::new();
    items.iter().for_each(|item| *counts.entry(item).or_default() += 1);
    let duplicates = counts.into_iter().filter(|(_, count)| *count > 1);
    duplicates.map(|(item, _)| item.clone()).collect()
}

/// Formats a plan that `ReassignmentPlan::read` accepts.
pub fn written(assignment: &Assignment, dirs: &Dirs) -> Json {
    let partitions = assignment.iter().map(|(partition, replicas)| {
        let dir = |broker: &NodeId| {
            let replica = Replica {
                broker: *broker,
                partition: partition.clone(),
            };
            Json::text(dirs.get(&replica).map_or(ANY, String::as_str))
        };
        Json::Object(vec![
            ("topic".to_owned(), Json::text(&partition.topic)),
            ("partition".to_owned(), Json::number(partition.index)),
            (
                "replicas".to_owned(),
                Json::List(replicas.iter().map(Json::number).collect()),
            ),
            ("log_dirs".to_owned(), Json::List(replicas.iter().map(dir).collect())),
        ])
    });
    Json::Object(vec![
        ("version".to_owned(), Json::number(1)),
        ("partitions".to_owned(), Json::List(partitions.collect())),
    ])
}
