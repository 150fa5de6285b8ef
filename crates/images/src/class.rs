//! `kafka-run-class`: runs a tool by the name of its Java class, as scripts do that were written before the tool had a
//! script of its own.

use crate::{Action, server};
use ottla_tools::{Tool, storage};
use std::error::Error;

/// Names of the Java classes without their packages, and the tools.
const CLASSES: [(&str, &str); 28] = [
    ("AclCommand", "acls"),
    ("BrokerApiVersionsCommand", "broker-api-versions"),
    ("ClusterTool", "cluster"),
    ("ConfigCommand", "configs"),
    ("ConsoleConsumer", "console-consumer"),
    ("ConsoleShareConsumer", "console-share-consumer"),
    ("ConsoleProducer", "console-producer"),
    ("ConsumerGroupCommand", "consumer-groups"),
    ("ConsumerPerformance", "consumer-perf-test"),
    ("DelegationTokenCommand", "delegation-tokens"),
    ("DeleteRecordsCommand", "delete-records"),
    ("DumpLogSegments", "dump-log"),
    ("EndToEndLatency", "e2e-latency"),
    ("FeatureCommand", "features"),
    ("GetOffsetShell", "get-offsets"),
    ("GroupsCommand", "groups"),
    ("LeaderElectionCommand", "leader-election"),
    ("LogDirsCommand", "log-dirs"),
    ("MetadataQuorumCommand", "metadata-quorum"),
    ("ProducerPerformance", "producer-perf-test"),
    ("ReassignPartitionsCommand", "reassign-partitions"),
    ("ShareGroupCommand", "share-groups"),
    ("StorageTool", "storage"),
    ("StreamsGroupCommand", "streams-groups"),
    ("TopicCommand", "topics"),
    ("TransactionsCommand", "transactions"),
    ("VerifiableConsumer", "verifiable-consumer"),
    ("VerifiableProducer", "verifiable-producer"),
];

/// Runs the tool or the broker that the class stands for. The package is ignored, because Kafka has moved classes
/// between packages over the years.
pub fn run(words: &[String]) -> Result<Action, Box<dyn Error>> {
    let mut rest = words.iter();
    let class = loop {
        match rest.next().map(String::as_str) {
            // The script's own options come before the class. `-name` has a value.
            Some("-name") => drop(rest.next()),
            Some("-daemon" | "-loggc") => {}
            Some(class) => break class,
            None => {
                return Err("USAGE: kafka-run-class.sh [-daemon] [-name servicename] [-loggc] classname [opts]".into());
            }
        }
    };
    let rest: Vec<String> = rest.cloned().collect();
    let end = class.rsplit('.').next().unwrap_or_default();
    let tool = CLASSES.iter().find(|(known, _)| *known == end).map(|(_, tool)| *tool);
    match (end, tool.and_then(Tool::find)) {
        // The broker and the storage tool are not among `TOOLS`.
        ("Kafka", _) => server::start(&rest),
        ("StorageTool", _) => Ok(Action::Done(storage::run(&rest))),
        (_, Some(tool)) => Ok(Action::Done(tool.run(rest))),
        (_, None) => Err(format!("{class} is not supported by Ottla").into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_tools::TOOLS;

    #[test]
    fn every_tool_can_be_run_by_its_java_class_name() {
        for tool in TOOLS {
            assert!(CLASSES.iter().any(|(_, name)| *name == tool.name), "{}", tool.name);
        }
    }
}
