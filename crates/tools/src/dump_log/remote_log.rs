//! Prints the records of `__remote_log_metadata` as Kafka's tool does.

use bytes::Bytes;
use ottla_messages::Message;
use ottla_messages::remote_log_segment_metadata_record::RemoteLogSegmentMetadataRecord;
use ottla_messages::remote_log_segment_metadata_update_record::RemoteLogSegmentMetadataUpdateRecord;
use ottla_messages::wire::Reader;
use ottla_types::Uuid;

const STATES: [&str; 4] = [
    "COPY_SEGMENT_STARTED",
    "COPY_SEGMENT_FINISHED",
    "DELETE_SEGMENT_STARTED",
    "DELETE_SEGMENT_FINISHED",
];

pub fn describe(value: &[u8]) -> Option<String> {
    let [1, kind, 0, body @ ..] = value else { return None };
    let mut reader = Reader::new(Bytes::copy_from_slice(body));
    match i16::from(*kind) {
        RemoteLogSegmentMetadataRecord::KEY => segment(&Message::decode(&mut reader, 0).ok()?),
        RemoteLogSegmentMetadataUpdateRecord::KEY => update(&Message::decode(&mut reader, 0).ok()?),
        _ => None,
    }
}

fn segment(record: &RemoteLogSegmentMetadataRecord) -> Option<String> {
    let partition = &record.remote_log_segment_id.topic_id_partition;
    let epochs = record.segment_leader_epochs.iter();
    let epochs = Vec::from_iter(epochs.map(|entry| format!("{}={}", entry.leader_epoch, entry.offset)));
    Some(format!(
        "RemoteLogSegmentMetadata{{{}, startOffset={}, endOffset={}, brokerId={}, maxTimestampMs={}, \
         eventTimestampMs={}, segmentLeaderEpochs={{{}}}, segmentSizeInBytes={}, {}, txnIdxEmpty={}}}",
        id(
            partition.id,
            &partition.name,
            partition.partition,
            record.remote_log_segment_id.id
        ),
        record.start_offset,
        record.end_offset,
        record.broker_id,
        record.max_timestamp_ms,
        record.event_timestamp_ms,
        epochs.join(", "),
        record.segment_size_in_bytes,
        state(record.custom_metadata.as_deref(), record.remote_log_segment_state)?,
        record.txn_index_empty
    ))
}

fn update(record: &RemoteLogSegmentMetadataUpdateRecord) -> Option<String> {
    let partition = &record.remote_log_segment_id.topic_id_partition;
    Some(format!(
        "RemoteLogSegmentMetadataUpdate{{{}, {}, eventTimestampMs={}, brokerId={}}}",
        id(
            partition.id,
            &partition.name,
            partition.partition,
            record.remote_log_segment_id.id
        ),
        state(record.custom_metadata.as_deref(), record.remote_log_segment_state)?,
        record.event_timestamp_ms,
        record.broker_id
    ))
}

fn id(topic_id: Uuid, topic: &str, partition: i32, id: Uuid) -> String {
    format!("remoteLogSegmentId=RemoteLogSegmentId{{topicIdPartition={topic_id}:{topic}-{partition}, id={id}}}")
}

fn state(custom: Option<&[u8]>, state: i8) -> Option<String> {
    let custom = custom.map_or(".empty".into(), |bytes| {
        format!("[CustomMetadata{{{} bytes}}]", bytes.len())
    });
    Some(format!(
        "customMetadata=Optional{custom}, state={}",
        STATES.get(state as usize)?
    ))
}
