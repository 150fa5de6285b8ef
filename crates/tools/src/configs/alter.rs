//! `kafka-configs --alter`: sets and deletes configs.

use crate::configs::describe::{configs, node_to_ask, number_of, singular};
use crate::configs::entities::{CLIENTS, Entities, IPS, LOGGERS, USERS};
use crate::configs::{ConfigsError, quotas, usage_error, users};
use crate::options::Options;
use crate::properties::as_written;
use crate::{print_line, style};
use ottla_client::client::failure::ClientError;
use ottla_client::client::{Client, requests};
use ottla_config::Properties;

/// Changes to the configs of an entity.
pub struct Changes {
    /// Keys to set, with their new values.
    pub added: Properties,
    /// Keys to delete, so that their defaults apply again.
    pub deleted: Vec<String>,
}

/// Applies `--add-config`, `--add-config-file` and `--delete-config`. `entities` must have passed `Entities::check`,
/// which guarantees a type and a name.
pub async fn run(client: &mut Client, options: &Options, entities: &Entities) -> Result<(), ConfigsError> {
    let changes = Changes::read(options)?;
    let kind = entities.types[0].as_str();
    let name = entities.names[0].as_str();
    match kind {
        USERS | CLIENTS => users::alter(client, entities, &changes).await?,
        IPS => quotas::alter_ip(client, entities, &changes).await?,
        _ => {
            if kind == LOGGERS {
                check_loggers(client, name, &changes).await?;
            }
            alter(client, kind, name, &changes).await?;
        }
    }
    match name {
        "" => print_line(format_args!(
            "Completed updating default config for {kind} in the cluster."
        )),
        name => print_line(format_args!("Completed updating config for {} {name}.", singular(kind))),
    }
    Ok(())
}

impl Changes {
    /// Reads the changes from the options, and checks that the keys to add have only legal characters.
    fn read(options: &Options) -> Result<Changes, ConfigsError> {
        let mut added = Properties::new();
        if let Some(file) = options.text("add-config-file")? {
            added = as_written(file).map_err(|ended| ConfigsError::Unforeseen(ended.into_text()))?;
        }
        if let Some(text) = options.text("add-config")? {
            added.extend(pairs(text).ok_or_else(|| {
                usage_error(format!(
                    "{}Invalid entity config: all configs to be added must be in the format \"key=val\" or  \
                     \"key=[val1,val2]\" to group values which contain commas.",
                    style::decoration("requirement failed: ")
                ))
            })?);
        }
        let legal = |letter: char| letter.is_ascii_alphanumeric() || "$._-".contains(letter);
        if let Some(key) = added.keys().find(|key| !key.chars().all(legal)) {
            // A JAAS text that was split at a comma or at the end of a line leaves parts of passwords as keys.
            let has_login = added.keys().any(|key| key.ends_with("sasl.jaas.config"));
            let key = if has_login { "[hidden]" } else { key };
            return Err(usage_error(format!("Invalid character found for config key: {key}")));
        }
        let deleted = options.texts("delete-config");
        let deleted = deleted
            .iter()
            .flat_map(|keys| keys.split(','))
            .filter(|key| !key.is_empty());
        Ok(Changes {
            added,
            deleted: deleted.map(|key| key.trim().to_owned()).collect(),
        })
    }
}

/// Splits a text like `a=1,b=[2,3]` into keys and values. Brackets protect commas and are removed. Returns `None` if an
/// entry is not `key=value`.
fn pairs(text: &str) -> Option<Vec<(String, String)>> {
    let mut entries = outside_brackets(text, ',');
    // Like Java's `split`, drop empty parts at the end.
    while entries.last().is_some_and(|last| last.is_empty()) && entries.len() > 1 {
        entries.pop();
    }
    let pairs = entries.into_iter().map(|entry| match outside_brackets(entry, '=')[..] {
        [key, value] => Some((key.trim().to_owned(), value.replace(['[', ']'], "").trim().to_owned())),
        _ => None,
    });
    pairs.collect()
}

/// Splits a text at the separators outside of brackets. A separator counts as inside if the next bracket after it is a
/// closing one.
fn outside_brackets(text: &str, separator: char) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut from = 0;
    for (at, _) in text.match_indices(separator) {
        let rest = text.get(at + 1..).unwrap_or_default();
        if !rest
            .find(['[', ']'])
            .is_some_and(|next| rest.get(next..).is_some_and(|rest| rest.starts_with(']')))
        {
            parts.extend(text.get(from..at));
            from = at + 1;
        }
    }
    parts.extend(text.get(from..));
    parts
}

/// Refuses changes to loggers that the broker does not have.
async fn check_loggers(client: &mut Client, name: &str, changes: &Changes) -> Result<(), ConfigsError> {
    let known = configs(client, LOGGERS, name, true).await?;
    let all = changes.deleted.iter().chain(changes.added.keys());
    let unknown = all.filter(|logger| !known.iter().any(|entry| entry.name == logger.as_str()));
    let unknown: Vec<&str> = unknown.map(String::as_str).collect();
    if unknown.is_empty() {
        Ok(())
    } else {
        Err(usage_error(format!("Invalid broker logger(s): {}", unknown.join(","))))
    }
}

/// Changes the configs of a topic, a broker or another resource with IncrementalAlterConfigs, so all other configs keep
/// their values. An empty name means the defaults for all brokers.
pub async fn alter(client: &mut Client, kind: &str, name: &str, changes: &Changes) -> Result<(), ClientError> {
    let deleted = changes.deleted.iter().map(|key| (key.as_str(), None));
    let added = changes
        .added
        .iter()
        .map(|(key, value)| (key.as_str(), Some(value.as_str())));
    let request = requests::alter_configs([requests::config_change(number_of(kind), name, deleted.chain(added))]);
    let to = node_to_ask(kind, name);
    ClientError::check_all(&client.ask("incrementalAlterConfigs", to, &request).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_in_brackets_do_not_separate_configs() {
        let read = |text| {
            let pairs = pairs(text)?;
            let lines: Vec<String> = pairs.iter().map(|(key, value)| format!("{key}:{value}")).collect();
            Some(lines.join(" "))
        };
        assert_eq!(read("a=1, b = [2,3],c=").as_deref(), Some("a:1 b:2,3 c:"));
        assert_eq!(
            read("SCRAM-SHA-256=[iterations=1,password=a=b]").as_deref(),
            Some("SCRAM-SHA-256:iterations=1,password=a=b")
        );
        assert_eq!(read("a"), None);
        assert_eq!(read("a=1=2"), None);
        assert_eq!(read(""), None);
    }
}
