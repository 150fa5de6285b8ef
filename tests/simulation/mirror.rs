//! Writes a random log into a mirror topic, with the requests that `ottla mirror` sends.

use crate::client::Client;
use crate::history::History;
use crate::topics::{Keeping, Partition, Topic};
use crate::writers::request;
use bytes::Bytes;
use ottla_messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use ottla_messages::produce_request::PartitionProduceData;
use ottla_messages::produce_response::PartitionProduceResponse;
use ottla_messages::writer::Records;
use ottla_records::compress::Compression;
use ottla_records::control::EndMarker;
use ottla_records::retain::{Filter, Left, emptied};
use ottla_records::{Batch, BatchBuilder, BatchHeader, BatchSpec, batches, restored};
use ottla_system::simulated::random;
use ottla_types::ErrorCode;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::sleep;

/// The value of `ottla.mirror.source`.
pub const SOURCE: &str = "source";

/// Errors that no retry can cure.
const FINAL_ERRORS: [ErrorCode; 2] = [ErrorCode::PolicyViolation, ErrorCode::InvalidRecord];

/// A partition of the other cluster, as compaction has left it, and the progress of its copy.
#[derive(Default)]
pub struct SourceLog {
    pub start: i64,
    pub end: i64,
    /// The highest end that the target has acknowledged to any mirror.
    pub acknowledged: i64,
    pub is_growing: bool,
    batches: Vec<(BatchHeader, Vec<u8>)>,
    /// Key and value of the records that are not aborted. Readers return a tombstone as an empty value.
    records: BTreeMap<i64, (u64, String)>,
    /// For each producer with an open transaction, whether it will commit.
    open: BTreeMap<i64, bool>,
    /// How old the timestamps are. Followers use them to judge gaps.
    age_ms: i64,
}

impl SourceLog {
    pub fn random() -> SourceLog {
        let start = [0, 1 + random::below(1_000), 1 << 33][random::below(3) as usize] as i64;
        SourceLog {
            start,
            end: start,
            age_ms: if random::once_in(2) { 86_400_000 } else { 0 },
            ..SourceLog::default()
        }
    }

    /// Adds one batch, often after a gap.
    pub fn grow(&mut self) {
        self.end += match random::below(150) {
            0 => (1 << 31) - 2 + random::below(4),
            1 => random::below(1 << 33),
            2..35 => random::below(20),
            _ => 0,
        } as i64;
        let producer = random::below(3) as i64;
        match random::below(5) {
            0 => self.add_marker(producer),
            1 | 2 => self.add_records(Some(producer)),
            _ => self.add_records(None),
        }
    }

    /// Ends all transactions, as is needed before a promotion.
    pub fn finish(&mut self) {
        self.is_growing = false;
        while let Some(producer) = self.open.keys().next() {
            self.add_marker(*producer);
        }
    }

    fn spec(&self, producer: Option<i64>) -> BatchSpec {
        let plain = BatchSpec {
            base_offset: self.end,
            ..BatchSpec::default()
        };
        producer.map_or(plain, |producer_id| BatchSpec {
            producer_id,
            producer_epoch: 0,
            base_sequence: 5 * self.batches.len() as i32,
            transactional: true,
            ..plain
        })
    }

    fn now(&self) -> i64 {
        ottla_system::date() - self.age_ms
    }

    fn add_marker(&mut self, producer: i64) {
        let outcome = self.open.remove(&producer);
        let marker = EndMarker {
            commit: outcome.unwrap_or_else(|| random::once_in(2)),
            coordinator_epoch: 0,
            timestamp: self.now(),
        };
        // Compaction empties only markers whose records are gone.
        let stays = outcome.is_some() || random::once_in(2);
        self.add(&marker.batch(self.spec(Some(producer))), |_| stays);
    }

    fn add_records(&mut self, producer: Option<i64>) {
        let commits = producer.is_none_or(|id| *self.open.entry(id).or_insert_with(|| random::once_in(2)));
        let mut batch = BatchBuilder::new(self.spec(producer));
        let is_thinned = random::once_in(3);
        let mut kept = Vec::new();
        for offset in self.end..self.end + 1 + random::below(4) as i64 {
            // Keys go out of use, because a later record would hide that a deleted one has returned.
            let key = self.batches.len() as u64 / 4 + random::below(6);
            let value = (!random::once_in(3)).then(|| format!("{key}={offset}"));
            batch.push(
                self.now(),
                Some(key.to_string().as_bytes()),
                value.as_deref().map(str::as_bytes),
                &[],
            );
            if !is_thinned || random::once_in(2) {
                kept.push(offset);
                self.records
                    .extend(commits.then(|| (offset, (key, value.unwrap_or_default()))));
            }
        }
        self.add(&batch.finish(Compression::NONE), |offset| kept.contains(&offset));
    }

    /// Compacts a batch and appends it. Its delete horizon may have passed before the target gets it.
    fn add(&mut self, bytes: &Bytes, keeps: impl Fn(i64) -> bool) {
        let batch = Batch::parse(bytes).expect("a batch that was just built");
        let filter = Filter {
            horizon: random::once_in(3).then(|| self.now()),
            keeps_horizon: false,
            idle_marker: batch.header.is_control(),
        };
        let left = filter.apply(&batch, |record| keeps(record.offset));
        self.batches.push(match left.expect("a batch that was just built") {
            Left::Everything => (batch.header, batch.body.to_vec()),
            Left::Part(header, body) => (header, body),
            Left::Nothing => (emptied(&batch.header), Vec::new()),
        });
        self.end = batch.header.next_offset();
    }

    /// Some batches that continue a copy which ends at `end`.
    pub fn read(&self, mut end: i64) -> Records {
        let first = self.batches.partition_point(|(header, _)| header.base_offset < end);
        let mut records = Vec::new();
        for (header, body) in self.batches[first..].iter().take(1 + random::below(8) as usize) {
            end = restored::push(&mut records, end, &Batch { header: *header, body }).next_offset();
        }
        Records::Bytes(records.into())
    }

    /// Deletes some records that are copied. The new start may lie inside a batch or a gap.
    fn trim(&mut self) {
        let first = self
            .batches
            .partition_point(|(header, _)| header.base_offset < self.start);
        let batch = self.batches.get(first + random::below(40) as usize);
        let near = batch.map_or(self.end, |(header, _)| header.base_offset) + random::below(5) as i64 - 2;
        self.start = near.min(self.acknowledged).max(self.start);
    }

    /// Retention overtakes the copy, which then has to begin later.
    fn overtake(&mut self) {
        self.grow();
        self.start = self.end;
        self.grow();
    }

    /// Compares what a `read_committed` consumer gets from the complete copy. Returns how many records are compacted.
    pub fn judge(&self, partition: Partition, copy: &BTreeMap<i64, String>, history: &History) -> usize {
        let records = || self.records.range(self.start..);
        let latest = BTreeMap::from_iter(records().map(|(offset, (key, _))| (key, offset)));
        for (offset, value) in copy {
            match self.records.get(offset).filter(|(_, own)| own == value) {
                None => history.wrong(format_args!("{partition}@{offset} is aborted or changed: {value:?}")),
                Some((key, _)) if !value.is_empty() && !copy.contains_key(latest[key]) => {
                    history.wrong(format_args!("{partition}@{offset} has outlived {}", latest[key]));
                }
                Some(_) => {}
            }
        }
        let missing = || records().filter(|(offset, _)| !copy.contains_key(offset));
        for (offset, (key, value)) in missing() {
            if partition.topic.keeping != Keeping::LatestOfKey || (latest[key] == offset && !value.is_empty()) {
                history.wrong(format_args!("{partition}@{offset} is lost: {value:?}"));
            }
        }
        missing().count()
    }
}

/// A mirror topic, and the source of each of its partitions.
pub struct Mirrored {
    pub topic: &'static Topic,
    pub sources: Vec<Mutex<SourceLog>>,
}

impl Mirrored {
    pub fn source(&self, index: i32) -> MutexGuard<'_, SourceLog> {
        self.sources[index as usize].lock().expect("nobody panics with it")
    }

    /// Runs one mirror. It never returns.
    pub async fn keep_copying(&self, history: &History) {
        let mut client = Client::new("mirror", self.topic.name);
        // Where each copy ends. After any error, the leader has to tell that.
        let mut ends = BTreeMap::new();
        loop {
            sleep(Duration::from_millis(50 + random::below(400))).await;
            let mut by_leader = BTreeMap::<_, Vec<_>>::new();
            for index in 0..self.topic.partitions {
                // The target skips offsets only if it is empty.
                let start = self.source(index).start;
                if let Some(&end) = ends.get(&index).filter(|end| **end < start) {
                    ends.remove(&index);
                    if end == 0 || self.delete_before(&mut client, index, end, history).await {
                        ends.insert(index, start);
                    }
                }
                let leader = client.leader(index).await;
                let mut source = self.source(index);
                let end = ends.get(&index).copied();
                if source.is_growing && end == Some(source.end) {
                    (0..=random::below(4)).for_each(|_| source.grow());
                }
                if end != Some(source.end) {
                    let records = ends.remove(&index).map(|end| source.read(end));
                    let data = PartitionProduceData { index, records };
                    by_leader.entry(leader).or_default().push(data);
                }
            }
            for (leader, data) in by_leader {
                let answers = self.send(&mut client, leader, data.clone()).await;
                let answered = data.iter().zip(&answers);
                ends.extend(answered.filter_map(|(sent, got)| Some((sent.index, self.new_end(sent, got, history)?))));
            }
            if ends.len() < self.sources.len() {
                client.forget_leaders();
            }
            // Only the second partition is trimmed, so that the first one keeps all evidence.
            if random::once_in(15) && self.source(1).is_growing {
                self.source(1).trim();
                self.follow_start(&mut client, 1, history).await;
            } else if random::once_in(40) && self.source(1).is_growing {
                self.source(1).overtake();
            }
        }
    }

    /// Returns no answers if the request fails.
    pub async fn send(
        &self,
        client: &mut Client,
        leader: i32,
        data: Vec<PartitionProduceData>,
    ) -> Vec<PartitionProduceResponse> {
        let mut request = request(self.topic, []);
        request.ottla_is_restore = true;
        request.ottla_mirror_sources = vec![SOURCE.into()];
        request.topic_data[0].partition_data = data;
        let answer = client.ask(leader, &request, 12).await;
        let topics = answer.into_iter().flat_map(|answer| answer.responses);
        topics.flat_map(|topic| topic.partition_responses).collect()
    }

    /// The offset at which a mirror continues after this answer.
    fn new_end(&self, sent: &PartitionProduceData, got: &PartitionProduceResponse, history: &History) -> Option<i64> {
        let (partition, code) = (self.topic.partition(sent.index), got.error_code);
        let mut source = self.source(sent.index);
        let end = match &sent.records {
            Some(Records::Bytes(records)) => batches(records).last()?.header.next_offset(),
            _ => got.base_offset,
        };
        history.note(format_args!("{partition} is mirrored up to {end}: error {code}"));
        if FINAL_ERRORS.iter().any(|error| error.code() == code) {
            history.wrong(format_args!("{partition} refuses its mirror: {:?}", got.error_message));
        }
        // A former leader may tell an earlier end. Writing from there would hide a real loss, so the mirror asks again.
        if code != 0 || (sent.records.is_none() && end < source.acknowledged) {
            return None;
        }
        if end > source.start {
            source.acknowledged = source.acknowledged.max(end);
        }
        Some(end)
    }

    /// Deletes what the source has deleted. Returns whether that was acknowledged.
    pub async fn follow_start(&self, client: &mut Client, index: i32, history: &History) -> bool {
        let offset = self.source(index).start;
        self.delete_before(client, index, offset, history).await
    }

    async fn delete_before(&self, client: &mut Client, index: i32, offset: i64, history: &History) -> bool {
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: self.topic.name.into(),
                ottla_mirror_source: Some(SOURCE.into()),
                partitions: vec![DeleteRecordsPartition {
                    partition_index: index,
                    offset,
                    ottla_accepted_loss: None,
                }],
            }],
            timeout_ms: 1_000,
        };
        let leader = client.leader(index).await;
        let answer = client.ask(leader, &request, 2).await.ok();
        let code = answer.and_then(|answer| Some(answer.topics.first()?.partitions.first()?.error_code));
        let partition = self.topic.partition(index);
        history.note(format_args!("{partition} is to begin at {offset}: error {code:?}"));
        code == Some(0)
    }
}
