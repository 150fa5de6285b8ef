//! Converts records of Kafka's internal topics to JSON.
//!
//! Both `kafka-dump-log` and `kafka-console-consumer` use this. A key starts with the record type and a value with its
//! version, two bytes each. The type selects the declarations by which `declared.rs` reads the rest.

use crate::declared::MessageDeclaration;
use bytes::Bytes;
use ottla_decisions::transaction::TransactionStatus;
use ottla_messages::declarations;
use ottla_messages::wire::DecodeError;
use ottla_text::json::Json;

/// An internal topic in which each record's key starts with the record type.
#[derive(Clone, Copy)]
pub enum Topic {
    /// The topic `__consumer_offsets`.
    Offsets,
    /// The topic `__transaction_state`.
    Transactions,
    /// The topic `__share_group_state`.
    ShareState,
}

/// A decoded record, or only its type if that is unknown.
pub enum Internal {
    Known {
        kind: i16,
        key: Json,
        /// The value with its version. `None` for a tombstone.
        value: Option<(i16, Json)>,
    },
    Unknown(i16),
}

/// Decodes a record. An error is the message to print.
pub fn read(topic: Topic, key: &[u8], value: Option<&[u8]>) -> Result<Internal, String> {
    let declarations = match topic {
        Topic::Offsets => declarations::OFFSETS,
        Topic::Transactions => declarations::TRANSACTIONS,
        Topic::ShareState => declarations::SHARE_STATE,
    };
    let (kind, key) = versioned(key).ok_or("Could not read version from key's buffer.")?;
    let find = |what: &str| {
        // Values of `__transaction_state` are declared without a type, because there is only one.
        let is_wanted =
            |name: &str, known: Option<i16>| name.ends_with(what) && known.is_none_or(|known| known == kind);
        MessageDeclaration::find(declarations, is_wanted)
    };
    let Some(declared) = find("Key") else {
        return Ok(Internal::Unknown(kind));
    };
    let broken = |what: &str, version: i16, error: DecodeError| {
        format!("Could not read record with version {version} from {what}'s buffer due to: {error}.")
    };
    let key = declared.json(key, 0).map_err(|error| broken("key", 0, error))?;
    let value = match value {
        None => None,
        Some(value) => {
            let (version, value) = versioned(value).ok_or("Could not read version from value's buffer.")?;
            let declared = find("Value").filter(|declared| declared.knows(version));
            let declared = declared.ok_or_else(|| format!("Unknown version {version} of the value"))?;
            let json = declared.json(value, version);
            let mut json = json.map_err(|error| broken("value", version, error))?;
            // The output must be that of Kafka 4.3 and 4.4, which do not know this tagged field (KAFKA-20357).
            if let (Topic::Transactions, Json::Object(fields)) = (topic, &mut json) {
                fields.retain(|(name, _)| name != "lastProducerEpoch");
            }
            name_transaction_status(&mut json);
            Some((version, json))
        }
    };
    Ok(Internal::Known { kind, key, value })
}

/// Replaces the number of a transaction's state with its name (KAFKA-20712). An unknown number becomes a string.
fn name_transaction_status(value: &mut Json) {
    if let Some(status) = value.field_mut("transactionStatus")
        && let Json::Number(number) = status
    {
        let known = number.parse().ok().and_then(TransactionStatus::from_id);
        *status = Json::text(known.map_or(number.as_str(), |known| known.name()));
    }
}

/// Splits off the first two bytes: the record type of a key, or the version of a value.
fn versioned(bytes: &[u8]) -> Option<(i16, Bytes)> {
    let (version, rest) = bytes.split_first_chunk::<2>()?;
    Some((i16::from_be_bytes(*version), Bytes::copy_from_slice(rest)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_of_a_transaction_is_shown_by_its_name() {
        for (id, name) in [(4, "CompleteCommit"), (99, "99")] {
            // Version 0: the producer and its timeout, the state, no partitions, and two timestamps.
            let value = [&[0; 16][..], &[id], &[0; 20]].concat();
            let record = read(Topic::Transactions, b"\0\0\0\x01x", Some(&value));
            let Ok(Internal::Known {
                value: Some((_, json)), ..
            }) = record
            else {
                panic!("not a transaction");
            };
            assert_eq!(json.field("transactionStatus").unwrap().as_text().unwrap(), name);
        }
    }
}
