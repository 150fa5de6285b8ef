//! The producer and the consumer of the command-line tools. They must get through all faults without losing or skipping
//! a record.

use crate::cluster::{PORT, brokers};
use crate::history::History;
use crate::readers::read_all;
use crate::topics::NUMBERS;
use ottla_client::client::consumer::Consumer;
use ottla_client::client::consumer::chunk::FetchedRecord;
use ottla_client::client::consumer::settings::ConsumerSettings;
use ottla_client::client::producer::settings::ProducerSettings;
use ottla_client::client::producer::{Delivery, Outgoing, Producer};
use ottla_config::Properties;
use ottla_system::simulated::{net, random};
use ottla_system::{Instant, date};
use ottla_types::ErrorCode;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// Their client id and their group.
pub const NAME: &str = "tool";

/// The producer and the consumers of a run, with the records that they have read.
pub struct Tools {
    history: Arc<History>,
    is_classic: bool,
    /// The partitions and offsets that the consumers have read.
    read: Mutex<BTreeSet<(i32, i64)>>,
}

fn bootstrap() -> String {
    let address = |broker: &u8| format!("{}:{PORT}", net::address_of(*broker));
    Vec::from_iter(brokers().iter().map(address)).join(",")
}

fn properties(given: &[(&str, &str)]) -> Properties {
    let all = [("client.id", NAME), ("request.timeout.ms", "5000")]
        .iter()
        .chain(given);
    all.map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

/// A producer for which every failed delivery is a violation.
pub fn producer(history: Arc<History>, given: &[(&str, &str)]) -> Producer {
    let note = move |delivery: &Delivery<'_>| match &delivery.outcome {
        Ok(first) => {
            for (offset, number) in (*first..).zip(delivery.marks) {
                history.acknowledged(
                    NUMBERS.partition(delivery.partition),
                    offset,
                    &format!("{NAME}/{number}"),
                );
            }
        }
        Err(failure) => history.wrong(format_args!(
            "the tool could not write {:?}: {failure:?}",
            delivery.marks
        )),
    };
    let settings = ProducerSettings::new(&bootstrap(), &properties(given)).expect("valid settings");
    Producer::start(settings, Box::new(note))
}

pub async fn send(producer: &Producer, number: u64) {
    let value = format!("{NAME}/{number}");
    let record = Outgoing {
        topic: NUMBERS.name,
        partition: None,
        timestamp: date(),
        key: Some(value.as_bytes()),
        value: Some(value.as_bytes()),
        headers: &[],
        mark: number,
    };
    producer.send(&record).await.expect("room for a small record");
}

impl Tools {
    pub fn new(history: Arc<History>) -> Arc<Tools> {
        Arc::new(Tools {
            history,
            is_classic: random::once_in(2),
            read: Mutex::default(),
        })
    }

    pub async fn produce(self: Arc<Self>, stop: watch::Receiver<bool>) {
        let producer = producer(self.history.clone(), &[]);
        for number in (0..).take_while(|_| !*stop.borrow()) {
            send(&producer, number).await;
            sleep(Duration::from_millis(random::below(400))).await;
        }
        producer.flush().await;
    }

    /// Runs one consumer after the other. Some leave their group, and some are killed.
    pub async fn consume(self: Arc<Self>, stop: watch::Receiver<bool>) {
        while !*stop.borrow() {
            let mut consumer = self.consumer();
            let until = Instant::now() + Duration::from_secs(random::below(40));
            while !*stop.borrow() && Instant::now() < until {
                self.poll(&mut consumer).await;
            }
            if random::once_in(2) {
                consumer.close().await;
            }
        }
    }

    /// Continues at the offsets of the group until all records were read. That never happens if one was skipped.
    pub async fn read_the_rest(&self) {
        let mut consumer = self.consumer();
        for index in 0..NUMBERS.partitions {
            let partition = NUMBERS.partition(index);
            let offsets = read_all(partition, &self.history).await.into_keys();
            for offset in offsets.filter(|offset| !self.history.may_be_deleted(partition, *offset)) {
                while !self.read().contains(&(index, offset)) {
                    self.history
                        .note(format_args!("the tools have not read {index}@{offset}"));
                    self.poll(&mut consumer).await;
                }
            }
        }
        consumer.close().await;
    }

    fn consumer(&self) -> Consumer {
        let mut given = vec![
            ("group.id", NAME),
            ("auto.offset.reset", "earliest"),
            ("auto.commit.interval.ms", "1000"),
            ("max.poll.interval.ms", "10000"),
        ];
        if self.is_classic {
            given.extend([("session.timeout.ms", "4000"), ("heartbeat.interval.ms", "1000")]);
        } else {
            given.push(("group.protocol", "consumer"));
        }
        let mut consumer =
            Consumer::new(ConsumerSettings::new(&bootstrap(), &properties(&given)).expect("valid settings"));
        consumer.subscribe(&[NUMBERS.name]).expect("a consumer with a group");
        consumer
    }

    async fn poll(&self, consumer: &mut Consumer) {
        let mut visit = |arrived: &FetchedRecord<'_>| {
            let offset = arrived.record.offset;
            let value = arrived.record.value.unwrap_or_default();
            self.history.read(
                NUMBERS.partition(arrived.partition),
                offset,
                &String::from_utf8_lossy(value),
            );
            self.read().insert((arrived.partition, offset));
            true
        };
        if let Err(failure) = consumer
            .poll(Instant::now() + Duration::from_secs(15), &mut visit)
            .await
        {
            // Kafka's consumer also fails if its leader is damaged.
            if failure.code != ErrorCode::CorruptMessage {
                self.history.wrong(format_args!("the tool could not read: {failure:?}"));
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    fn read(&self) -> MutexGuard<'_, BTreeSet<(i32, i64)>> {
        self.read.lock().expect("no thread panics with this lock")
    }
}
