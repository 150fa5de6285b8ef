//! The file `quorum-state`: a node's leader epoch and its vote, as one line of JSON.
//!
//! With kraft.version 1 the file has data version 1. Data version 0 lists the voters, and has no directory id for the
//! vote.

use ottla_types::{LeaderEpoch, NodeId, Uuid};

/// Content of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumState {
    /// Id of the leader; -1 if unknown.
    pub leader_id: NodeId,
    pub leader_epoch: LeaderEpoch,
    /// Id of the node that this one voted for in this epoch; -1 if none.
    pub voted_id: NodeId,
    /// Directory id of the node that this one voted for; zero if there is none.
    pub voted_directory: Uuid,
    /// Present only in data version 0.
    pub voters: Option<Vec<NodeId>>,
}

impl QuorumState {
    /// State of a node that knows the leader and has not voted in this epoch.
    pub fn led_by(leader_id: NodeId, leader_epoch: LeaderEpoch, voters: Option<Vec<NodeId>>) -> QuorumState {
        QuorumState {
            leader_id,
            leader_epoch,
            voted_id: -1,
            voted_directory: Uuid::ZERO,
            voters,
        }
    }

    /// The content of the file: in data version 0 if `voters` is set, otherwise in version 1.
    pub fn to_text(&self) -> String {
        let QuorumState {
            leader_id,
            leader_epoch,
            voted_id,
            voted_directory,
            voters,
        } = self;
        let common = format!("\"leaderId\":{leader_id},\"leaderEpoch\":{leader_epoch},\"votedId\":{voted_id}");
        match voters {
            None => format!("{{{common},\"votedDirectoryId\":\"{voted_directory}\",\"data_version\":1}}"),
            Some(voters) => {
                let voters: Vec<String> = voters.iter().map(|id| format!("{{\"voterId\":{id}}}")).collect();
                let voters = voters.join(",");
                format!(
                    "{{\"clusterId\":\"\",{common},\"appliedOffset\":0,\"currentVoters\":[{voters}],\"data_version\":0}}"
                )
            }
        }
    }

    /// Returns `None` if the text is not a valid file of either data version.
    pub fn parse(text: &str) -> Option<QuorumState> {
        let voters = match number(text, "data_version")? {
            0 => Some(voters(text)?),
            1 => None,
            _ => return None,
        };
        let directory = field(text, "votedDirectoryId").map(|value| value.trim_matches('"'));
        Some(QuorumState {
            leader_id: number(text, "leaderId")?,
            leader_epoch: number(text, "leaderEpoch")?,
            voted_id: number(text, "votedId")?,
            voted_directory: directory.map_or(Some(Uuid::ZERO), Uuid::parse)?,
            voters,
        })
    }
}

/// Returns the raw text of a field, up to the next comma or bracket. No value in this file contains those characters.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("\"{name}\""))?;
    let rest = rest.trim_start().strip_prefix(':')?;
    Some(rest.split([',', '}', ']']).next()?.trim())
}

fn number(text: &str, name: &str) -> Option<i32> {
    field(text, name)?.parse().ok()
}

fn voters(text: &str) -> Option<Vec<NodeId>> {
    let (_, rest) = text.split_once("\"currentVoters\"")?;
    let (list, _) = rest.split_once(']').unwrap_or((rest, ""));
    let mut ids = Vec::new();
    let mut rest = list;
    while let Some((_, after)) = rest.split_once("\"voterId\"") {
        ids.push(number(
            &rest[rest.len() - after.len() - "\"voterId\"".len()..],
            "voterId",
        )?);
        rest = after;
    }
    Some(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_state_files_of_both_versions_can_be_read_and_written() {
        let one = "{\"leaderId\":1,\"leaderEpoch\":5,\"votedId\":-1,\"votedDirectoryId\":\"AAAAAAAAAAAAAAAAAAAAAA\",\
                   \"data_version\":1}";
        let zero = "{\"clusterId\":\"\",\"leaderId\":1,\"leaderEpoch\":2,\"votedId\":-1,\"appliedOffset\":0,\
                    \"currentVoters\":[{\"voterId\":1},{\"voterId\":2}],\"data_version\":0}";
        for (text, epoch, voters) in [(one, 5, None), (zero, 2, Some(vec![1, 2]))] {
            let state = QuorumState::parse(text).unwrap();
            assert_eq!(state, QuorumState::led_by(1, epoch, voters));
            assert_eq!(state.to_text(), text);
        }
    }

    #[test]
    fn invalid_quorum_state_files_are_refused() {
        for text in [
            "",
            "{}",
            "{\"data_version\":2}",
            "{\"leaderId\":x,\"data_version\":1}",
            "\u{0}\u{0}",
        ] {
            assert_eq!(QuorumState::parse(text), None, "{text:?}");
        }
    }
}
