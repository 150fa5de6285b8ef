//! Tests our own producer.

use crate::support::client::Client;
use crate::support::waiting::wait_for_value;
use crate::support::{Start, TestFolder, transactional};
use ottla_client::client::producer::settings::ProducerSettings;
use ottla_client::client::producer::{Outgoing, Producer};

const TOPIC: &str = "t";
const NAME: &str = "transactions";

fn record(value: &[u8]) -> Outgoing<'_> {
    Outgoing {
        topic: TOPIC,
        partition: None,
        timestamp: 1,
        key: None,
        value: Some(value),
        headers: &[],
        mark: 0,
    }
}

fn transactional_producer((host, port): (&str, u16)) -> Producer {
    let given = [("transactional.id", NAME), ("linger.ms", "60000")];
    let given = given.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    let settings = ProducerSettings::new(&format!("{host}:{port}"), &given.collect()).unwrap();
    Producer::start(settings, Box::new(|_| {}))
}

async fn send(producer: &Producer, values: &[&[u8]]) {
    for value in values {
        producer.send(&record(value)).await.unwrap();
    }
    producer.flush().await;
}

/// Waits until the log ends at this offset (markers count) and no transaction is open.
#[track_caller]
fn ends_with(client: &mut Client, end: i64) {
    let ends = || {
        let stable = client.stable_offset(TOPIC, 0).unwrap();
        (stable, client.offset_for(TOPIC, 0, -1).unwrap().1)
    };
    wait_for_value(ends, (end, end));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_committed_whole_or_not_at_all() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    // The limit allows one of the records below, but not three in a batch.
    let small = [("max.message.bytes", "170")];
    assert_eq!(client.create_topic(TOPIC, 1, &small).unwrap(), 0);
    let producer = transactional_producer(broker.address());
    send(&producer, &[b"first"]).await;
    send(&producer, &[&[b'x'; 60], &[b'y'; 60], &[b'z'; 60]]).await;
    producer.commit().await.unwrap();
    // Four records and the marker.
    ends_with(&mut client, 5);

    send(&producer, &[b"first"]).await;
    // Another producer with the same id fences it, and its records are aborted.
    transactional::Producer::begin(&mut client, NAME);
    send(&producer, &[b"second"]).await;
    assert!(producer.commit().await.is_err());
    send(&producer, &[b"later"]).await;
    assert!(producer.commit().await.is_err());
    ends_with(&mut client, 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_not_committed_if_one_of_its_records_was_too_large_to_be_sent() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let producer = transactional_producer(broker.address());
    send(&producer, &[b"first"]).await;
    assert!(producer.send(&record(&vec![0; 2 << 20])).await.is_err());
    assert!(producer.commit().await.is_err());

    let mut client = broker.client();
    transactional::Producer::begin(&mut client, NAME);
    ends_with(&mut client, 2);
    let aborted = client.fetch_committed(TOPIC, 0, 0).unwrap().aborted_transactions;
    assert_eq!(aborted.unwrap_or_default().len(), 1);
}
