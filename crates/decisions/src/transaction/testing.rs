//! Test helpers: the requests of producers to a transaction coordinator, and the markers that partitions receive.

use crate::metadata::{Image, Replay, driver, feature};
use crate::transaction::{Begin, Command, End, Marker, MarkersWritten, Producer, Reply, Transactions};
use ottla_messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use ottla_messages::describe_transactions_response::TransactionState;
use ottla_messages::feature_level_record::FeatureLevelRecord;
use ottla_types::{ErrorCode, PartitionId, ProducerId};
use std::sync::Arc;

pub const TIMEOUT_MS: i32 = 60_000;

pub type Driver = driver::Driver<Transactions>;

impl Driver {
    fn fresh(&mut self) -> Option<ProducerId> {
        i64::try_from(1_000 + self.fresh_number()).ok()
    }

    fn producer(&mut self, mut command: impl FnMut(Option<ProducerId>) -> Command) -> Result<Producer, ErrorCode> {
        let reply = match self.run(command(None)) {
            Reply::NeedsProducerId => {
                let fresh = self.fresh();
                self.run(command(fresh))
            }
            reply => reply,
        };
        match reply {
            Reply::Producer(producer) => Ok(producer),
            Reply::Refused(error) => Err(error),
            _ => panic!("neither a producer nor an error"),
        }
    }

    /// Sends an InitProducerId request.
    pub fn begin(&mut self, id: &str, held: Option<Producer>) -> Result<Producer, ErrorCode> {
        self.producer(|fresh| {
            Command::Begin(Begin {
                min_producer_id: 0,
                transactional_id: id.into(),
                timeout_ms: TIMEOUT_MS,
                held,
                fresh,
            })
        })
    }

    pub fn add(&mut self, id: &str, producer: Producer, partitions: &[PartitionId], version: i16) -> ErrorCode {
        let codes = self.partitions(id, producer, partitions, Some(version));
        codes.first().copied().unwrap_or(ErrorCode::None)
    }

    pub fn verify(&mut self, id: &str, producer: Producer, partitions: &[PartitionId]) -> Vec<ErrorCode> {
        self.partitions(id, producer, partitions, None)
    }

    fn partitions(
        &mut self,
        id: &str,
        producer: Producer,
        partitions: &[PartitionId],
        version: Option<i16>,
    ) -> Vec<ErrorCode> {
        let request = AddPartitionsToTxnTransaction {
            transactional_id: id.into(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            verify_only: version.is_none(),
            topics: vec![AddPartitionsToTxnTopic {
                name: "t".into(),
                partitions: partitions.to_vec(),
            }],
        };
        match self.run(Command::AddPartitions(request, version.unwrap_or(2))) {
            Reply::Partitions(Ok(errors)) => errors,
            Reply::Partitions(Err(error)) => vec![error; partitions.len()],
            _ => panic!("nothing said of partitions"),
        }
    }

    pub fn end(&mut self, id: &str, producer: Producer, commit: bool, version: i16) -> Result<Producer, ErrorCode> {
        self.producer(|fresh| {
            Command::End(End {
                transactional_id: id.into(),
                producer,
                commit,
                version,
                fresh,
            })
        })
    }

    /// Returns the markers to send. Empty if the messenger has to wait.
    pub fn due(&mut self, anew: bool) -> Vec<Marker> {
        let round = if anew { self.fresh_number() } else { self.machine.round };
        let ticket = self.ask(Command::Due { round, is_first: anew });
        match self.answers.remove(&ticket) {
            Some(Reply::Due(markers)) => markers,
            Some(_) => panic!("no markers"),
            None => Vec::new(),
        }
    }

    /// Confirms a marker for all its partitions.
    pub fn confirm_marker(&mut self, marker: &Marker) {
        self.run(Command::MarkersWritten(Arc::new([MarkersWritten {
            transactional_id: marker.transactional_id.clone(),
            producer: marker.producer,
            decided: marker.decided,
            round: self.machine.round,
            partitions: marker.partitions.clone(),
        }])));
    }

    /// Sends and confirms all markers.
    pub fn settle(&mut self) -> Vec<Marker> {
        let markers = self.due(true);
        markers.iter().for_each(|marker| self.confirm_marker(marker));
        markers
    }

    pub fn describe(&mut self, id: &str) -> TransactionState {
        match self.run(Command::Describe(id.into())) {
            Reply::Described(state) => state,
            _ => panic!("not a description"),
        }
    }

    pub fn state(&mut self, id: &str) -> String {
        self.describe(id).transaction_state.to_string()
    }
}

pub fn with_transaction_version(feature_level: i16) -> Arc<Image> {
    let mut replay = Replay::new(Image::default());
    let name = feature::TRANSACTION_VERSION.into();
    replay
        .apply(0, 1, &FeatureLevelRecord { name, feature_level }.into())
        .unwrap();
    replay.publish().0
}
