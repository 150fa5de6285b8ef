//! A consumer of many partitions of which only the first gets records. Each record takes one Produce and one fetch.

use crate::requests::{Session, fetch, fetched, produce, produced};
use crate::share::ShareConsumer;
use crate::wire::{Connection, TIMEOUT};
use crate::{Args, batch, broker_cpu, report};
use std::time::{Duration, Instant};

/// A consumer whose fetch waits in the broker while the same thread produces.
pub trait Consumer {
    fn send(&mut self);
    /// Reads the response, and returns the last offset in it.
    fn receive(&mut self) -> Option<i64>;
}

/// The command `tail`: at most `rate` records a second for `secs`. `consumer` is `session`, `sessionless` or `share`.
pub fn tail(a: &Args) {
    let mut consumer: Box<dyn Consumer> = match a.text("consumer", "session") {
        "session" => Box::new(FetchConsumer::new(a, Session::NEW)),
        "sessionless" => Box::new(FetchConsumer::new(a, Session::NONE)),
        "share" => Box::new(ShareConsumer::join(a)),
        other => panic!("no such consumer: {other}"),
    };
    let mut producer = Connection::open(a);
    let request = produce(a.topic(), -1, &[(0, &batch(1, 100, false))]);
    let mut deliver = || {
        consumer.send();
        std::thread::sleep(Duration::from_secs_f64(1.0 / a.num("rate", 200.0)));
        let written = produced(producer.ask(0, 7, false, &request)).remove(0);
        let began = Instant::now();
        assert_eq!(written.error, 0, "the error of a Produce");
        while consumer.receive() < Some(written.offset) {
            assert!(began.elapsed() < TIMEOUT, "offset {} is not delivered", written.offset);
            consumer.send();
        }
    };
    // Not counted: opening the session, and reading the records of earlier runs.
    (0..20).for_each(|_| deliver());
    let began = Instant::now();
    let before = broker_cpu(a);
    let mut records = 0.0;
    while began.elapsed().as_secs_f64() < a.num("secs", 1.0) {
        deliver();
        records += 1.0;
    }
    report(&[
        ("records", records),
        ("cpu_ms_each", (broker_cpu(a) - before) * 1e3 / records),
    ]);
}

struct FetchConsumer<'a> {
    connection: Connection,
    topic: &'a str,
    session: Session,
    /// The partitions that the next request names. The busy one is the first.
    offsets: Vec<(i32, i64)>,
}

impl FetchConsumer<'_> {
    fn new(a: &Args, session: Session) -> FetchConsumer<'_> {
        let offsets = (0..a.int("partitions", 6) as i32).map(|index| (index, 0)).collect();
        FetchConsumer {
            connection: Connection::open(a),
            topic: a.topic(),
            session,
            offsets,
        }
    }
}

impl Consumer for FetchConsumer<'_> {
    fn send(&mut self) {
        let frame = self
            .connection
            .frame(1, 7, false, &fetch(self.topic, self.session, &self.offsets));
        self.connection.send(&frame);
    }

    fn receive(&mut self) -> Option<i64> {
        let (id, partitions) = fetched(self.connection.receive(false));
        partitions
            .iter()
            .for_each(|partition| assert_eq!(partition.error, 0, "the error of a partition"));
        if self.session != Session::NONE {
            assert_ne!(id, 0, "the broker has not opened a session");
            self.session = Session {
                id,
                epoch: self.session.epoch + 1,
            };
            self.offsets.truncate(1);
        }
        let (last, _) = partitions
            .iter()
            .find(|partition| partition.index == 0)?
            .batches()
            .last()?;
        self.offsets[0].1 = last + 1;
        Some(last)
    }
}

impl Drop for FetchConsumer<'_> {
    /// Closes the session, which would otherwise outlive the connection.
    fn drop(&mut self) {
        (self.session.epoch, self.offsets) = (Session::NONE.epoch, vec![(0, 0)]);
        self.send();
        self.connection.receive(false);
    }
}
