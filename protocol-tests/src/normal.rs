//! Normalizes responses: replaces everything that may differ between two correct servers, such as ids, times, ports,
//! paths and the order of maps.

use serde_json::{Map, Value, json};
use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};

/// The API that Kafka 4.4 has added for streams groups. The broker does not serve it.
const UPDATE_TOPOLOGY_DESCRIPTION: i64 = 93;
/// API keys with the version that Kafka 4.4 has added.
const ADDED_VERSIONS: &[(i64, i64)] = &[(18, 5), (28, 6), (42, 3), (88, 1), (89, 1)];
/// Features with their highest levels in Kafka 4.4 and in 4.3.1.
const ADDED_LEVELS: &[(&str, (i64, i64))] = &[("metadata.version", (33, 30)), ("share.version", (2, 1))];
const UNREGISTER_CONTROLLER: i64 = 94;
const METADATA_TOPIC: &str = "00000000000000000000000000000001";
/// Fields with offsets of the metadata log. They differ because each controller writes logs of another length.
const OF_METADATA: &[&str] = &["high_watermark", "log_end_offset", "end_offset"];
/// Requests that return producer ids, which may be assigned in any order.
const GIVE_PRODUCERS: &[&str] = &["InitProducerId", "EndTxn", "DescribeTransactions", "ListTransactions"];
const A_DAY_MS: i64 = 24 * 3600 * 1000;
const AN_HOUR_MS: i64 = 3600 * 1000;

pub fn normal(message: &str, answer: &Value, saved: &HashMap<String, Value>) -> Value {
    let topic = &answer["responses"][0]["topic_id"];
    Rules {
        message,
        saved,
        of_metadata: message == "DescribeQuorum" || (message == "Fetch" && *topic == METADATA_TOPIC),
        now: now(),
    }
    .value("", answer)
}

/// Removes what Kafka 4.4 has added to a response, so that it can be compared with that of 4.3.1. The scripts in
/// `kafka-4.4/` check these additions, with ApiVersions 5.
pub fn without_additions(message: &str, version: i16, answer: &mut Value) {
    let lower = |field: &mut Value, (new, old): (i64, i64)| {
        if *field == new {
            *field = json!(old);
        }
    };
    if message != "ApiVersions" {
        return;
    }
    if version == 5 {
        return without_unserved(answer);
    }
    if let Some(Value::Array(keys)) = answer.get_mut("api_keys") {
        keys.retain(|row| row["api_key"] != UNREGISTER_CONTROLLER);
        for row in keys {
            if let Some((_, added)) = ADDED_VERSIONS.iter().find(|(key, _)| row["api_key"] == *key) {
                lower(&mut row["max_version"], (*added, added - 1));
            }
        }
    }
    if let Some(Value::Array(features)) = answer.get_mut("supported_features") {
        for row in features {
            if let Some((_, levels)) = ADDED_LEVELS.iter().find(|(name, _)| row["name"] == *name) {
                lower(&mut row["max_version"], *levels);
            }
        }
    }
}

/// Removes those additions of Kafka 4.4 from its ApiVersions response that the broker does not have.
fn without_unserved(answer: &mut Value) {
    if let Some(Value::Array(keys)) = answer.get_mut("api_keys") {
        keys.retain(|row| row["api_key"] != UPDATE_TOPOLOGY_DESCRIPTION);
    }
}

fn now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
}

struct Rules<'a> {
    message: &'a str,
    saved: &'a HashMap<String, Value>,
    /// Whether the response describes the metadata log.
    of_metadata: bool,
    now: i64,
}

impl Rules<'_> {
    fn value(&self, name: &str, value: &Value) -> Value {
        match value {
            _ if name == "records" && self.of_metadata => json!(if is_empty(value) { "none" } else { "some" }),
            Value::Object(fields) => {
                let fields = fields
                    .iter()
                    .map(|(name, value)| (name.clone(), self.value(name, value)));
                Value::Object(fields.collect::<Map<_, _>>())
            }
            Value::Array(elements) => self.array(name, elements),
            // Kafka adds a Java dump of the request to the error message. It is removed, because the error code is
            // enough.
            Value::String(text) if text.starts_with("Request Request(") => Value::Null,
            Value::String(text) => json!(self.text(name, text)),
            Value::Number(number) => number
                .as_i64()
                .map_or(value.clone(), |number| self.number(name, number)),
            other => other.clone(),
        }
    }

    fn array(&self, name: &str, elements: &[Value]) -> Value {
        let mut elements: Vec<Value> = elements.iter().map(|element| self.value(name, element)).collect();
        let ordered = ["records", "synonyms"].contains(&name) || elements.iter().any(|element| !element.is_object());
        if !ordered {
            elements.sort_by_key(Value::to_string);
        }
        Value::Array(elements)
    }

    fn text(&self, name: &str, text: &str) -> String {
        let is_uuid = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_uuid && text.bytes().any(|byte| byte != b'0') {
            let known = self.saved.iter().find(|(_, value)| value.as_str() == Some(text));
            return known.map_or("<uuid>".into(), |(name, _)| format!("<{name}>"));
        }
        match name {
            "token_id" | "hmac" if !text.is_empty() => format!("<{name}>"),
            "member_id" | "leader" if text.len() > 36 || is_short_id(text) => {
                let known = self.saved.iter().find(|(_, value)| value.as_str() == Some(text));
                known.map_or("<member>".into(), |(name, _)| format!("<{name}>"))
            }
            "cluster_id" | "host" | "log_dir" => format!("<{name}>"),
            "batch_index_error_message" => without_limits(text),
            "error_message" if self.message.ends_with("RaftVoter") => without_ids(text),
            // The levels of `metadata.version` in Kafka 4.4 and in 4.3.1.
            "error_message" if self.message == "UpdateFeatures" => text.replace("versions 7-33", "versions 7-30"),
            // The rest of Kafka's message comes from a Java library.
            "error_message" if text.starts_with("Invalid CIDR") => text.split("': ").next().unwrap_or(text).into(),
            _ => text.into(),
        }
    }

    /// The variable name under which the script has saved this producer id.
    fn producer(&self, id: i64) -> Option<&String> {
        let given = self.saved.iter().filter(|(_, value)| value.as_i64() == Some(id));
        given
            .map(|(name, _)| name)
            .filter(|name| name.starts_with("PRODUCER_"))
            .min()
    }

    fn number(&self, name: &str, number: i64) -> Value {
        let replaced = match name {
            "throttle_time_ms" => return json!(0),
            "session_id" | "broker_epoch" => number > 0,
            "finalized_features_epoch" => number >= 0,
            name if self.of_metadata && OF_METADATA.contains(&name) => number > 0,
            "producer_id" => match self.producer(number) {
                Some(known) => return json!(format!("<{known}>")),
                None => GIVE_PRODUCERS.contains(&self.message) && number >= 0,
            },
            "port" => number > 0,
            _ if self.message.ends_with("DelegationToken") && number > A_DAY_MS => {
                let hours = (number - self.now + AN_HOUR_MS / 2).div_euclid(AN_HOUR_MS);
                return json!(format!("<in {hours} h>"));
            }
            "total_bytes" | "usable_bytes" => number > 0,
            _ => (number - self.now).abs() < A_DAY_MS,
        };
        if replaced {
            json!(format!("<{name}>"))
        } else {
            json!(number)
        }
    }
}

/// Whether this is an id as the broker generates it for members of the consumer protocol.
fn is_short_id(text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    text.len() == 22 && text.bytes().all(is_letter)
}

/// Removes cluster ids and directory ids, except the one that the scripts use.
fn without_ids(text: &str) -> String {
    let is_letter = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
    let mut words: Vec<&str> = text.split(|letter| !is_letter(letter)).collect();
    words.retain(|word| is_short_id(word) && *word != "QkJCQkJCQkJCQkJCQkJCQg");
    words.iter().fold(text.into(), |text, id| text.replace(id, "<id>"))
}

fn is_empty(records: &Value) -> bool {
    records.is_null() || records.as_str().is_some_and(str::is_empty) || records.as_array().is_some_and(Vec::is_empty)
}

/// Removes time limits, because they are relative to the current time.
fn without_limits(text: &str) -> String {
    text.split_once("within [")
        .map_or(text.into(), |(what, _)| format!("{what}within [...]"))
}
