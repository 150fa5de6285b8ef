//! Tests our own consumer as a group member, with the classic and the new protocol.

use crate::support::waiting::{Deadline, TIMEOUT};
use crate::support::{Start, TestFolder};
use ottla_client::client::consumer::settings::ConsumerSettings;
use ottla_client::client::consumer::{AssignmentChange, Consumer};
use ottla_system::Instant;
use std::collections::BTreeSet;
use std::time::Duration;

const ALL: [i32; 4] = [0, 1, 2, 3];
const TURN: Duration = Duration::from_millis(20);

struct Reader {
    consumer: Consumer,
    has: BTreeSet<i32>,
}

impl Reader {
    /// Joins a group. The group and its topic have the name of the protocol.
    fn join(address: &str, protocol: &str) -> Reader {
        let mut given = vec![
            ("group.id", protocol),
            ("group.protocol", protocol),
            ("auto.offset.reset", "earliest"),
        ];
        if protocol == "classic" {
            given.push(("heartbeat.interval.ms", "50"));
        }
        let given = given.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut consumer = Consumer::new(ConsumerSettings::new(address, &given.collect()).unwrap());
        consumer.subscribe(&[protocol]).unwrap();
        let has = BTreeSet::new();
        Reader { consumer, has }
    }

    async fn poll(&mut self) {
        let polled = self.consumer.poll(Instant::now() + TURN, &mut |_| true).await;
        polled.unwrap();
        for (_, change) in self.consumer.changes.drain(..) {
            match change {
                AssignmentChange::Assigned(given) => self.has.extend(given.iter().map(|(_, index)| *index)),
                AssignmentChange::Revoked(taken) => {
                    self.has.retain(|index| !taken.iter().any(|(_, other)| other == index))
                }
            }
        }
    }
}

async fn is_shared_out(readers: &mut [Reader]) {
    let deadline = Deadline::after(TIMEOUT);
    loop {
        for reader in &mut *readers {
            reader.poll().await;
        }
        let count: usize = readers.iter().map(|reader| reader.has.len()).sum();
        let all: BTreeSet<i32> = readers.iter().flat_map(|reader| reader.has.clone()).collect();
        if count == ALL.len() && all == BTreeSet::from(ALL) && readers.iter().all(|reader| !reader.has.is_empty()) {
            return;
        }
        deadline.check("the group does not settle");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn group_members_share_partitions_and_take_over_those_of_a_member_that_leaves() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("group.initial.rebalance.delay.ms", "0")
        .set("group.consumer.min.heartbeat.interval.ms", "50")
        .set("group.consumer.heartbeat.interval.ms", "50")
        .set("group.consumer.assignment.interval.ms", "0")
        .start();
    let (host, port) = broker.address();
    let address = format!("{host}:{port}");
    for protocol in ["classic", "consumer"] {
        let mut client = broker.client();
        assert_eq!(client.create_topic(protocol, ALL.len() as i32, &[]).unwrap(), 0);
        let mut readers = vec![Reader::join(&address, protocol)];
        is_shared_out(&mut readers).await;
        readers.push(Reader::join(&address, protocol));
        is_shared_out(&mut readers).await;
        readers.remove(0).consumer.close().await;
        is_shared_out(&mut readers).await;
        for reader in readers {
            reader.consumer.close().await;
        }
    }
}
