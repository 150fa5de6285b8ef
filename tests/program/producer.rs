//! Tests our own producer.

use crate::support::client::Client;
use crate::support::{Start, TestFolder, transactional};
use ottla_remote::client::producer::settings::ProducerSettings;
use ottla_remote::client::producer::{Outgoing, Producer};
use std::time::{Duration, Instant};

const TOPIC: &str = "t";
const NAME: &str = "transactions";
/// Long enough that only a transaction that stays open fails the test.
const PATIENCE: Duration = Duration::from_secs(60);

async fn send(producer: &Producer, values: &[&[u8]]) {
    for value in values {
        let record = Outgoing {
            topic: TOPIC,
            partition: None,
            timestamp: 1,
            key: None,
            value: Some(value),
            headers: &[],
            mark: 0,
        };
        producer.send(&record).await.unwrap();
    }
    producer.flush().await;
}

/// Waits until the log ends at this offset (markers count) and no transaction is open.
fn ends_with(client: &mut Client, end: i64) {
    let until = Instant::now() + PATIENCE;
    loop {
        let found = (
            client.stable_offset(TOPIC, 0).unwrap(),
            client.offset_for(TOPIC, 0, -1).unwrap().1,
        );
        if found == (end, end) {
            return;
        }
        assert!(Instant::now() < until, "{found:?} instead of {end}");
        std::thread::yield_now();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_committed_whole_or_not_at_all() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = Client::connect(broker.address()).unwrap();
    // The limit allows one of the records below, but not three in a batch.
    let small = [("max.message.bytes", "170")];
    assert_eq!(client.create_topic(TOPIC, 1, &small).unwrap(), 0);
    let (host, port) = broker.address();
    let given = [("transactional.id", NAME), ("linger.ms", "60000")];
    let given = given.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    let settings = ProducerSettings::new(&format!("{host}:{port}"), &given.collect()).unwrap();
    let producer = Producer::start(settings, Box::new(|_| {}));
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
