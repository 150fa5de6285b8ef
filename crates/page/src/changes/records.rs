//! Produces a message, or sends one again.

use crate::changes::TIMEOUT_MS;
use crate::cluster::Cluster;
use crate::http::Response;
use crate::messages::MAX_BATCH_BYTES;
use crate::schemas::Schemas;
use crate::{Answer, invalid, required, short, to_json};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::producer::partitioner;
use ottla_client::hosting::{EncodedPart, SchemaName};
use ottla_messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_messages::produce_response::ProduceResponse;
use ottla_messages::writer::Records;
use ottla_records::compress::Compression;
use ottla_records::{BatchBuilder, BatchSpec};
use ottla_search::SchemaSource;
use ottla_types::{Offset, Timestamp};
use serde::{Deserialize, Serialize};

/// Last version of Produce that uses topic names instead of ids.
const WITH_NAMES: i16 = 12;
/// A record may have millions, whose list would be far larger than the record.
const MAX_HEADERS: u32 = 100_000;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NewMessage {
    topic: Option<String>,
    partition: Option<usize>,
    key: Option<String>,
    value: Option<String>,
    headers: Option<Vec<(String, String)>>,
    key_schema: Option<ChosenSchema>,
    value_schema: Option<ChosenSchema>,
    /// Whether text is meant as it is, even if the topic has a schema.
    #[serde(default)]
    plain: bool,
}

#[derive(Deserialize)]
struct ChosenSchema {
    subject: String,
    version: Option<i32>,
    message: Option<String>,
}

#[derive(Serialize)]
struct ProducedMessage {
    partition: i32,
    offset: i64,
}

/// A batch with one record.
struct Outgoing {
    batch: Records,
    /// It chooses the same partition as with Java's producer. Without a key, the time takes its place.
    key: Vec<u8>,
}

impl Outgoing {
    fn new(
        now: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&[u8], Option<&[u8]>)],
        compression: Compression,
    ) -> Outgoing {
        let mut batch = BatchBuilder::new(BatchSpec::default());
        batch.push(now, key, value, headers);
        Outgoing {
            batch: Records::Bytes(batch.finish(compression)),
            key: key.unwrap_or(&now.to_be_bytes()).to_vec(),
        }
    }
}

pub async fn produce(cluster: &mut Cluster, form: &NewMessage, schemas: Option<&Schemas>, now: Timestamp) -> Answer {
    let name = required("topic", &form.topic)?;
    // The registry does not check the viewer's password.
    cluster.topic(name).await?;
    let key = form.encode("key", &form.key, &form.key_schema, schemas).await?;
    let value = form.encode("value", &form.value, &form.value_schema, schemas).await?;
    let headers = Vec::from_iter(
        form.headers
            .iter()
            .flatten()
            .map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))),
    );
    send(
        cluster,
        name,
        form.partition,
        Outgoing::new(now, key.as_deref(), value.as_deref(), &headers, Compression::NONE),
    )
    .await
}

impl NewMessage {
    async fn encode(
        &self,
        part: &str,
        text: &Option<String>,
        chosen: &Option<ChosenSchema>,
        schemas: Option<&Schemas>,
    ) -> Result<Option<Vec<u8>>, Response> {
        let Some(text) = text else { return Ok(None) };
        let Some(ChosenSchema {
            subject,
            version,
            message,
        }) = chosen
        else {
            check_has_no_schema(required("topic", &self.topic)?, part, schemas.filter(|_| !self.plain)).await?;
            return Ok(Some(text.clone().into()));
        };
        let schemas = schemas.ok_or_else(|| invalid("This page has no access to a schema registry."))?;
        let schema = schemas
            .find(SchemaName::Subject(subject.clone(), *version))
            .await
            .map_err(|error| invalid(error.to_string()))?;
        schema
            .encode(text, message.as_deref())
            .map(Some)
            .map_err(|problem| invalid(format!("The {part} {problem}")))
    }
}

async fn check_has_no_schema(topic: &str, part: &str, schemas: Option<&Schemas>) -> Result<(), Response> {
    let usual = format!("{topic}-{part}");
    if let Some(schemas) = schemas
        && schemas.find(SchemaName::Subject(usual.clone(), None)).await.is_ok()
    {
        let warning = format!("The topic has the schema {usual}. Its consumers probably cannot read a plain {part}.");
        return Err(Response::text(409, warning));
    }
    Ok(())
}

#[derive(Deserialize)]
pub struct Original {
    topic: Option<String>,
    partition: usize,
    offset: Offset,
    /// Another topic for the copy.
    to: Option<String>,
    #[serde(default)]
    plain: bool,
}

/// Fetches the bytes, because the page may have shown them cut or decoded. In its own topic, the copy keeps its partition.
pub async fn resend(cluster: &mut Cluster, form: &Original, schemas: Option<&Schemas>, now: Timestamp) -> Answer {
    let name = required("topic", &form.topic)?;
    let gone = || Response::text(404, "This record does not exist any more, or cannot be read now.");
    let topic = cluster.topic(name).await?;
    let source = topic.partitions.get(form.partition).ok_or_else(gone)?;
    let piece = cluster
        .fetch(
            source.leader_id,
            &TopicPartition::new(name, source.partition_index),
            form.offset,
            1,
        )
        .await?
        .ok_or_else(gone)?;
    let (batch, _) = piece
        .batches()
        .next()
        .filter(|(batch, outcome)| outcome.is_some() && batch.is_intact())
        .ok_or_else(gone)?;
    let (mut copy, mut is_plain) = (None, false);
    // A record may fit into its topic only with its compression.
    let compression = batch.header.codec().map_or(Compression::NONE, Compression::of);
    let _ = batch.for_each_record(MAX_BATCH_BYTES, |record| {
        if record.offset == form.offset && record.header_count <= MAX_HEADERS {
            is_plain = record.value.is_some() && EncodedPart::value_of(&record).is_none();
            copy = Some(Outgoing::new(
                now,
                record.key,
                record.value,
                &Vec::from_iter(record.headers()),
                compression,
            ));
        }
        record.offset < form.offset
    });
    let to = short(form.to.as_deref().unwrap_or(name))?;
    check_has_no_schema(to, "value", schemas.filter(|_| is_plain && !form.plain)).await?;
    send(
        cluster,
        to,
        (to == name).then_some(form.partition),
        copy.ok_or_else(gone)?,
    )
    .await
}

/// Produces with `acks=all`. There is no second attempt, because that could write the message twice.
async fn send(cluster: &mut Cluster, topic: &str, partition: Option<usize>, message: Outgoing) -> Answer {
    let partitions = cluster.topic(topic).await?.partitions;
    let partition = partitions.get(partition.unwrap_or_else(|| partitioner::of_key(&message.key, partitions.len())));
    let partition = partition.ok_or_else(|| invalid("The topic has no such partition."))?;
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: TIMEOUT_MS,
        topic_data: vec![TopicProduceData {
            name: topic.into(),
            partition_data: vec![PartitionProduceData {
                index: partition.partition_index,
                records: Some(message.batch),
            }],
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    };
    let answer: Option<ProduceResponse> = cluster.ask(partition.leader_id, WITH_NAMES, &request).await;
    let topics = answer.into_iter().flat_map(|answer| answer.responses);
    let result = topics.flat_map(|topic| topic.partition_responses).next();
    let result = result.ok_or_else(|| Response::text(503, "No leader of the partition has answered."))?;
    ClientError::check(result.error_code, result.error_message.as_deref())?;
    to_json(&ProducedMessage {
        partition: result.index,
        offset: result.base_offset,
    })
}
