//! The records of `__cluster_metadata`: how they are framed, and which record version is written at each
//! metadata.version.
//!
//! A record's value consists of three unsigned varints (frame version, record type, record version) and then the
//! message. Its key is null.

use crate::metadata::MetadataVersion;
use bytes::Bytes;
use ottla_messages::Message;
use ottla_messages::abort_transaction_record::AbortTransactionRecord;
use ottla_messages::access_control_entry_record::AccessControlEntryRecord;
use ottla_messages::begin_transaction_record::BeginTransactionRecord;
use ottla_messages::broker_registration_change_record::BrokerRegistrationChangeRecord;
use ottla_messages::clear_elr_record::ClearElrRecord;
use ottla_messages::client_quota_record::ClientQuotaRecord;
use ottla_messages::config_record::ConfigRecord;
use ottla_messages::delegation_token_record::DelegationTokenRecord;
use ottla_messages::end_transaction_record::EndTransactionRecord;
use ottla_messages::feature_level_record::FeatureLevelRecord;
use ottla_messages::fence_broker_record::FenceBrokerRecord;
use ottla_messages::no_op_record::NoOpRecord;
use ottla_messages::partition_change_record::PartitionChangeRecord;
use ottla_messages::partition_record::PartitionRecord;
use ottla_messages::producer_ids_record::ProducerIdsRecord;
use ottla_messages::register_broker_record::RegisterBrokerRecord;
use ottla_messages::register_controller_record::RegisterControllerRecord;
use ottla_messages::remove_access_control_entry_record::RemoveAccessControlEntryRecord;
use ottla_messages::remove_delegation_token_record::RemoveDelegationTokenRecord;
use ottla_messages::remove_topic_record::RemoveTopicRecord;
use ottla_messages::remove_user_scram_credential_record::RemoveUserScramCredentialRecord;
use ottla_messages::topic_record::TopicRecord;
use ottla_messages::unfence_broker_record::UnfenceBrokerRecord;
use ottla_messages::unregister_broker_record::UnregisterBrokerRecord;
use ottla_messages::unregister_controller_record::UnregisterControllerRecord;
use ottla_messages::user_scram_credential_record::UserScramCredentialRecord;
use ottla_messages::wire::{DecodeError, Reader};
use ottla_messages::writer::{TooLong, Writer};
use ottla_messages::zk_migration_state_record::ZkMigrationStateRecord;

/// Every record's value begins with this number.
const FRAME_VERSION: u32 = 1;

/// Why a metadata record cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The value begins with an unknown frame version. All Kafka releases so far write version 1.
    #[error("metadata frame version {0} is not known")]
    FrameVersion(u32),
    /// The record type or its version is unknown, so a later release probably wrote it.
    #[error("metadata record {key} version {version} is not known")]
    Unknown { key: u32, version: u32 },
    #[error("a metadata record is malformed: {0}")]
    Malformed(#[from] DecodeError),
    /// Bytes follow the record's last field.
    #[error("bytes follow a metadata record")]
    Trailing,
}

impl RecordError {
    /// Whether the record is not necessarily damaged, but may come from a later release.
    pub fn is_of_later_release(self) -> bool {
        match self {
            RecordError::FrameVersion(_) | RecordError::Unknown { .. } => true,
            RecordError::Malformed(_) | RecordError::Trailing => false,
        }
    }
}

// Generates the enum `MetadataRecord` from the list of record types below, with the code that encodes and decodes each
// type.
macro_rules! metadata_records {
    ($($name:ident($message:ident),)*) => {
        // One record of the metadata log.
        #[derive(Clone, Debug, PartialEq)]
        pub enum MetadataRecord {
            $($name($message),)*
        }

        $(impl From<$message> for MetadataRecord {
            fn from(message: $message) -> MetadataRecord {
                MetadataRecord::$name(message)
            }
        })*

        impl MetadataRecord {
            pub fn key(&self) -> i16 {
                match self {
                    $(MetadataRecord::$name(_) => $message::KEY,)*
                }
            }

            fn encode_body(&self, writer: &mut Writer, version: i16) {
                match self {
                    $(MetadataRecord::$name(message) => message.encode(writer, version),)*
                }
            }

            fn decode_body(key: u32, version: u32, reader: &mut Reader) -> Result<MetadataRecord, RecordError> {
                let unknown = RecordError::Unknown { key, version };
                let version = i16::try_from(version).map_err(|_| unknown)?;
                let key = i16::try_from(key).map_err(|_| unknown)?;
                $(if key == $message::KEY {
                    if !($message::FIRST_VERSION..=$message::LAST_VERSION).contains(&version) {
                        return Err(unknown);
                    }
                    return Ok(MetadataRecord::$name($message::decode(reader, version)?));
                })*
                Err(unknown)
            }

            /// One empty record of each type, with the versions it has.
            #[cfg(test)]
            pub fn samples() -> Vec<(MetadataRecord, std::ops::RangeInclusive<i16>)> {
                vec![$((
                    MetadataRecord::$name($message::default()),
                    $message::FIRST_VERSION..=$message::LAST_VERSION,
                ),)*]
            }
        }
    };
}

metadata_records! {
    RegisterBroker(RegisterBrokerRecord),
    UnregisterBroker(UnregisterBrokerRecord),
    Topic(TopicRecord),
    Partition(PartitionRecord),
    Config(ConfigRecord),
    PartitionChange(PartitionChangeRecord),
    FenceBroker(FenceBrokerRecord),
    UnfenceBroker(UnfenceBrokerRecord),
    RemoveTopic(RemoveTopicRecord),
    DelegationToken(DelegationTokenRecord),
    UserScramCredential(UserScramCredentialRecord),
    FeatureLevel(FeatureLevelRecord),
    ClientQuota(ClientQuotaRecord),
    ProducerIds(ProducerIdsRecord),
    BrokerRegistrationChange(BrokerRegistrationChangeRecord),
    AccessControlEntry(AccessControlEntryRecord),
    RemoveAccessControlEntry(RemoveAccessControlEntryRecord),
    NoOp(NoOpRecord),
    ZkMigrationState(ZkMigrationStateRecord),
    RemoveUserScramCredential(RemoveUserScramCredentialRecord),
    BeginTransaction(BeginTransactionRecord),
    EndTransaction(EndTransactionRecord),
    AbortTransaction(AbortTransactionRecord),
    RemoveDelegationToken(RemoveDelegationTokenRecord),
    RegisterController(RegisterControllerRecord),
    ClearElr(ClearElrRecord),
    UnregisterController(UnregisterControllerRecord),
}

impl MetadataRecord {
    /// The record version that Kafka writes at this metadata.version: the lowest one that has all fields of this level.
    pub(crate) fn version_at(&self, level: MetadataVersion) -> i16 {
        match self {
            // Level 8 added the flag for the ZooKeeper migration, 17 the log dirs, and 30 the cordoned log dirs.
            MetadataRecord::RegisterBroker(_) => match level.0 {
                30.. => 4,
                17.. => 3,
                8.. => 2,
                _ => 1,
            },
            // Level 17 added the directories, and 23 the eligible leader replicas.
            MetadataRecord::Partition(_) | MetadataRecord::PartitionChange(_) => match level.0 {
                23.. => 2,
                17.. => 1,
                _ => 0,
            },
            MetadataRecord::BrokerRegistrationChange(change) => match change {
                change if change.cordoned_log_dirs.is_some() => 3,
                change if !change.log_dirs.is_empty() => 2,
                change if change.in_controlled_shutdown != 0 => 1,
                change if change.fenced != 0 => 0,
                // The record changes neither of the other fields, so it is about log dirs. The list is empty because
                // none is left.
                _ => 2,
            },
            _ => 0,
        }
    }

    /// The value of the record in the log; the key is null.
    pub fn encode(&self, level: MetadataVersion) -> Result<Bytes, TooLong> {
        let value = self.encode_version(self.version_at(level))?;
        debug_assert!(
            MetadataRecord::decode(value.clone()).is_ok(),
            "{self:?} can be read again"
        );
        Ok(value)
    }

    fn encode_version(&self, version: i16) -> Result<Bytes, TooLong> {
        let mut writer = Writer::with_capacity(128);
        writer.uvarint(FRAME_VERSION);
        writer.uvarint(self.key().unsigned_abs().into());
        writer.uvarint(version.unsigned_abs().into());
        self.encode_body(&mut writer, version);
        writer.into_bytes()
    }

    /// Reads the value of a record in the log. The value names its own version, so the metadata.version is not needed.
    pub fn decode(value: Bytes) -> Result<MetadataRecord, RecordError> {
        let mut reader = Reader::new(value);
        let frame = reader.uvarint()?;
        if frame != FRAME_VERSION {
            return Err(RecordError::FrameVersion(frame));
        }
        let key = reader.uvarint()?;
        let version = reader.uvarint()?;
        let record = MetadataRecord::decode_body(key, version, &mut reader)?;
        match reader.remaining() {
            0 => Ok(record),
            _ => Err(RecordError::Trailing),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::Uuid;

    #[test]
    fn every_metadata_record_can_be_read_back_in_every_version() {
        for (record, versions) in MetadataRecord::samples() {
            for version in versions {
                let bytes = record.encode_version(version).unwrap();
                assert_eq!(MetadataRecord::decode(bytes), Ok(record.clone()), "version {version}");
            }
        }
    }

    #[test]
    fn the_metadata_version_determines_the_record_version() {
        let change = |cordoned, dirs: usize, shutdown| {
            MetadataRecord::from(BrokerRegistrationChangeRecord {
                cordoned_log_dirs: cordoned,
                log_dirs: vec![Uuid::ONE; dirs],
                in_controlled_shutdown: shutdown,
                ..Default::default()
            })
        };
        for (record, level, version) in [
            (RegisterBrokerRecord::default().into(), 30, 4),
            (RegisterBrokerRecord::default().into(), 29, 3),
            (RegisterBrokerRecord::default().into(), 7, 1),
            (PartitionRecord::default().into(), 30, 2),
            (PartitionChangeRecord::default().into(), 22, 1),
            (PartitionChangeRecord::default().into(), 16, 0),
            (change(None, 0, 0), 30, 2),
            (change(None, 0, 1), 30, 1),
            (change(None, 1, 1), 30, 2),
            (change(Some(vec![]), 0, 0), 30, 3),
        ] {
            let record: MetadataRecord = record;
            assert_eq!(
                record.version_at(MetadataVersion(level)),
                version,
                "{record:?} at {level}"
            );
        }
    }

    #[test]
    fn a_topic_record_has_the_bytes_that_kafka_writes() {
        let record = MetadataRecord::from(TopicRecord {
            name: "ab".into(),
            topic_id: Uuid::ONE,
        });
        let bytes = record.encode(MetadataVersion::LATEST).unwrap();
        assert_eq!(
            &bytes[..],
            &[
                1, 2, 0, 3, b'a', b'b', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0
            ]
        );
    }

    #[test]
    fn invalid_metadata_records_are_refused_with_a_reason() {
        for (bytes, expected) in [
            (&[2, 20, 0, 0][..], RecordError::FrameVersion(2)),
            (&[1, 6, 0, 0], RecordError::Unknown { key: 6, version: 0 }),
            (&[1, 20, 1, 0], RecordError::Unknown { key: 20, version: 1 }),
            (&[1, 20, 0], RecordError::Malformed(DecodeError::Truncated)),
            (&[1, 20, 0, 0, 0], RecordError::Trailing),
        ] {
            assert_eq!(MetadataRecord::decode(Bytes::copy_from_slice(bytes)), Err(expected));
        }
    }
}
