//! An observer of the metadata quorum, told anything in any order.

use bytes::Bytes;
use ottla_config::voters::Address;
use ottla_decisions::raft::entries::data_batch;
use ottla_decisions::raft::replica::{
    Action, CallError, CallId, Event, LogEnd, LogOutline, Now, Replica, Request, Response, Settings, Write,
};
use ottla_decisions::raft::requests::Requester;
use ottla_decisions::raft::snapshot::SnapshotId as Start;
use ottla_messages::fetch_response::{
    EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData, SnapshotId,
};
use ottla_messages::fetch_snapshot_response as snapshot;
use ottla_messages::fetch_snapshot_response::FetchSnapshotResponse;
use ottla_messages::writer::Records;
use ottla_records::batches;
use ottla_types::clock::Uptime;
use ottla_types::{LeaderEpoch, Offset, Uuid};

/// Bytes that one answer is made of.
const STEP: usize = 12;

/// State that the node would keep for the state machine.
#[derive(Default)]
struct Hands {
    /// The epoch of each record in the log.
    epochs: Vec<LeaderEpoch>,
    epoch: LeaderEpoch,
    high_watermark: Offset,
    is_flushing: bool,
    asked: Option<(CallId, Request)>,
}

fn settings() -> Settings {
    let at = |port| Address { host: "h".into(), port };
    Settings {
        requester: Requester {
            node_id: 7,
            cluster_id: "cluster".into(),
            directory: Uuid([7; 16]),
            max_wait_ms: 600,
            fetch_bytes: 1 << 20,
            snapshot_bytes: 1 << 20,
        },
        listener: "CONTROLLER".into(),
        endpoints: Vec::new(),
        static_voters: Vec::new(),
        servers: vec![at(1), at(2)],
        auto_join: false,
        election_timeout_ms: 1_000,
        election_backoff_max_ms: 1_000,
        fetch_timeout_ms: 2_000,
        request_timeout_ms: 2_000,
        retry_backoff_ms: 20,
    }
}

pub fn follow(data: &[u8]) {
    let mut now = Now {
        uptime: Uptime(0),
        date: 0,
    };
    let mut replica = Replica::new(settings(), None, LogOutline::starting_at(Start::FORMATTED), now, 1);
    let mut hands = Hands::default();
    let mut steps = data.as_chunks::<STEP>().0.iter();
    loop {
        let event = if std::mem::take(&mut hands.is_flushing) {
            Event::Flushed
        } else if let Some((call, request)) = hands.asked.take() {
            let Some(step) = steps.next() else { return };
            now.uptime = now.uptime + i64::from(step[0] & 3) * 700;
            Event::Response(call, hands.answer(step, &request))
        } else {
            let until = replica.deadline().expect("it asks again");
            assert!(until <= now.uptime + 2_000, "it does not wait for ever");
            now.uptime = now.uptime.max(until);
            Event::Timer
        };
        let Ok(actions) = replica.step(now, event) else { return };
        actions.into_iter().for_each(|action| hands.carry_out(action));
        assert_eq!(
            (replica.status().epoch, replica.status().log_end),
            (hands.epoch, hands.end())
        );
    }
}

impl Hands {
    fn end(&self) -> LogEnd {
        LogEnd {
            offset: self.epochs.len() as Offset,
            epoch: self.epochs.last().copied().unwrap_or(0),
        }
    }

    fn answer(&self, step: &[u8], request: &Request) -> Result<Response, CallError> {
        match request {
            _ if step[0] & 4 != 0 => Err(CallError::NoResponse),
            Request::FetchSnapshot(request) => {
                let asked = &request.topics[0].partitions[0];
                let id = (asked.snapshot_id.end_offset, asked.snapshot_id.epoch);
                Ok(Response::FetchSnapshot(part(step, id, asked.position)))
            }
            _ => Ok(Response::Fetch(fetched(step, self.end()))),
        }
    }

    fn carry_out(&mut self, action: Action) {
        match action {
            Action::Write(Write::QuorumState(state)) => {
                assert!(state.leader_epoch >= self.epoch, "epochs never go back");
                self.epoch = state.leader_epoch;
            }
            Action::Write(Write::Append(bytes)) => {
                for batch in batches(&bytes) {
                    assert_eq!(batch.header.base_offset, self.end().offset);
                    assert!((self.end().epoch..=self.epoch).contains(&batch.header.leader_epoch));
                    self.epochs
                        .extend(vec![batch.header.leader_epoch; batch.header.count as usize]);
                }
            }
            Action::Write(Write::Truncate(to)) => {
                assert!((self.high_watermark..self.end().offset).contains(&to));
                self.epochs.truncate(to as usize);
            }
            Action::Write(Write::InstallSnapshot(..)) => panic!("these bytes are no snapshot"),
            Action::Commit(offset) => {
                assert!(offset >= self.high_watermark && offset <= self.end().offset);
                self.high_watermark = offset;
            }
            Action::Flush => self.is_flushing = true,
            Action::Send { call, request, .. } => self.asked = Some((call, request)),
            _ => {}
        }
    }
}

/// Small numbers, and sometimes the greatest.
fn number(byte: u8) -> i64 {
    match byte {
        0x7f => i64::MAX,
        byte => i64::from(byte as i8),
    }
}

fn small(byte: u8) -> i32 {
    number(byte).try_into().unwrap_or(i32::MAX)
}

fn error(byte: u8) -> i16 {
    [0, 0, 0, 0, 6, 74, 75, 104, 98, 99, -1, 42][usize::from(byte) % 12]
}

fn fetched(step: &[u8], end: LogEnd) -> FetchResponse {
    let records = match step[11] & 3 {
        0 => Bytes::new(),
        1 => Bytes::copy_from_slice(step),
        kind => {
            let base = end.offset.saturating_add(number(step[10]) * i64::from(kind & 1));
            data_batch(
                base,
                small(step[9]),
                0,
                vec![Bytes::new(); usize::from(step[11] >> 4)].iter(),
            )
        }
    };
    let told = step[8] & 3;
    let diverging_epoch = EpochEndOffset {
        epoch: if told == 1 { small(step[5]) } else { -1 },
        end_offset: number(step[6]),
    };
    let snapshot_id = SnapshotId {
        end_offset: if told == 2 { number(step[6]) } else { -1 },
        epoch: if told == 2 { small(step[5]) } else { -1 },
    };
    let partition = PartitionData {
        error_code: error(step[1]),
        high_watermark: number(step[4]),
        diverging_epoch,
        snapshot_id,
        current_leader: LeaderIdAndEpoch {
            leader_id: small(step[2]),
            leader_epoch: small(step[3]),
        },
        records: Some(Records::Bytes(records)),
        ..PartitionData::default()
    };
    FetchResponse {
        error_code: if step[7] & 15 == 0 { error(step[1]) } else { 0 },
        responses: vec![FetchableTopicResponse {
            topic_id: Uuid::ONE,
            partitions: vec![partition],
            ..FetchableTopicResponse::default()
        }],
        node_endpoints: vec![NodeEndpoint {
            node_id: small(step[2]),
            host: "l".into(),
            port: small(step[7]),
            rack: None,
        }],
        ..FetchResponse::default()
    }
}

fn part(step: &[u8], (end_offset, epoch): (Offset, LeaderEpoch), position: i64) -> FetchSnapshotResponse {
    let partition = snapshot::PartitionSnapshot {
        error_code: error(step[1]),
        snapshot_id: snapshot::SnapshotId { end_offset, epoch },
        current_leader: snapshot::LeaderIdAndEpoch {
            leader_id: small(step[2]),
            leader_epoch: small(step[3]),
        },
        size: number(step[4]),
        position: position + i64::from(step[5] & 1) * number(step[6]).clamp(-9, 9),
        unaligned_records: Records::Bytes(Bytes::copy_from_slice(&step[..usize::from(step[7] & 7)])),
        ..snapshot::PartitionSnapshot::default()
    };
    FetchSnapshotResponse {
        topics: vec![snapshot::TopicSnapshot {
            partitions: vec![partition],
            ..snapshot::TopicSnapshot::default()
        }],
        ..FetchSnapshotResponse::default()
    }
}
