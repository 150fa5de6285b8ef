//! The log lines that tell test modules and scripts that a broker is ready. Each container image has its own, and tools
//! wait for exactly those.

use ottla_config::broker::Roles;
use ottla_types::NodeId;

/// The program whose start-up lines a node prints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StartupLines {
    #[default]
    Ottla,
    Kafka,
    /// Kafka before KRaft: the lines of Kafka and of ZooKeeper.
    KafkaWithZookeeper,
    /// The native build of Kafka, in the container image that Quarkus uses.
    KafkaNative,
    Redpanda,
}

/// What the lines say about the node.
pub struct StartedNode<'a> {
    pub id: NodeId,
    pub roles: Roles,
    /// The addresses that clients connect to.
    pub listeners: &'a str,
    /// The current time in the format of Kafka's log.
    pub date: &'a str,
}

impl StartupLines {
    /// Returns no lines for `Ottla`, because its own line is printed in any case.
    pub fn lines(self, node: &StartedNode<'_>) -> Vec<String> {
        match self {
            StartupLines::Ottla => Vec::new(),
            StartupLines::Kafka => kafka(node),
            StartupLines::KafkaWithZookeeper => [zookeeper(node), kafka(node)].concat(),
            StartupLines::KafkaNative => {
                let mut lines = kafka(node);
                lines.push("Kafka broker started".to_owned());
                lines
            }
            StartupLines::Redpanda => vec![
                format!("Started Kafka API server listening at {}", node.listeners),
                "Successfully started Redpanda!".to_owned(),
            ],
        }
    }
}

/// The lines of Kafka in KRaft mode. Tools match their text, so it must stay exactly as it is.
fn kafka(node: &StartedNode<'_>) -> Vec<String> {
    let id = node.id;
    let mut lines = Vec::new();
    if node.roles.broker {
        lines.push(line(
            node,
            &format!(
                "[BrokerLifecycleManager id={id}] The broker has been unfenced. Transitioning from RECOVERY to RUNNING."
            ),
            "org.apache.kafka.server.BrokerLifecycleManager",
        ));
    }
    lines.push(line(
        node,
        &format!("[KafkaRaftServer nodeId={id}] Kafka Server started"),
        "kafka.server.KafkaRaftServer",
    ));
    lines
}

/// The lines of a container in which ZooKeeper and Kafka run together.
fn zookeeper(node: &StartedNode<'_>) -> Vec<String> {
    let id = node.id;
    vec![
        line(
            node,
            "Creating new log file: log.1",
            "org.apache.zookeeper.server.persistence.FileTxnLog",
        ),
        line(
            node,
            &format!("[Controller id={id}] Checking need to trigger auto leader balancing"),
            "kafka.controller.KafkaController",
        ),
        line(
            node,
            &format!("[KafkaServer id={id}] started"),
            "kafka.server.KafkaServer",
        ),
    ]
}

/// Formats a line like the log of Kafka's container images.
fn line(node: &StartedNode<'_>, text: &str, logger: &str) -> String {
    format!("[{}] INFO {text} ({logger})", node.date)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(program: StartupLines, broker: bool) -> String {
        let node = StartedNode {
            id: 7,
            roles: Roles {
                broker,
                controller: true,
            },
            listeners: "0.0.0.0:9092",
            date: "2026-11-21 18:19:37,123",
        };
        program.lines(&node).join("\n")
    }

    #[test]
    fn the_startup_log_lines_can_be_the_same_as_those_of_kafka() {
        let running = "[2026-11-21 18:19:37,123] INFO [BrokerLifecycleManager id=7] The broker has been unfenced. Transitioning from \
                       RECOVERY to RUNNING. (org.apache.kafka.server.BrokerLifecycleManager)\n";
        let started = "[2026-11-21 18:19:37,123] INFO [KafkaRaftServer nodeId=7] Kafka Server started (kafka.server.KafkaRaftServer)";
        assert_eq!(said(StartupLines::Kafka, true), format!("{running}{started}"));
        assert_eq!(said(StartupLines::Kafka, false), started);
    }

    #[test]
    fn startup_log_lines_contain_the_text_that_test_tools_wait_for() {
        for (program, words) in [
            (StartupLines::KafkaWithZookeeper, "[KafkaServer id=7] started"),
            (StartupLines::KafkaWithZookeeper, "Creating new log file"),
            (
                StartupLines::KafkaWithZookeeper,
                "Checking need to trigger auto leader balancing",
            ),
            (StartupLines::KafkaNative, "Kafka broker started"),
            (StartupLines::Redpanda, "Started Kafka API server"),
            (StartupLines::Redpanda, "Successfully started Redpanda!"),
        ] {
            assert!(said(program, true).contains(words), "{program:?}: {words}");
        }
        assert_eq!(said(StartupLines::Ottla, true), "");
    }
}
