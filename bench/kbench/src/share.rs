//! The consumers of a share group, over plain sockets. They accept every record without looking at it.

use crate::tail::Consumer;
use crate::wire::{Answer, Body, Connection, TIMEOUT};
use crate::{Args, cpu, report};
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

/// A partition, and the first and last offsets of the records that were acquired in it.
type Acquired = (i32, Vec<(i64, i64)>);

/// Reads `msgs` records of `size` bytes, or for `secs` seconds, with `consumers` consumers that take `records` at a
/// time.
pub fn share(a: &Args) {
    let (topic_id, partitions) = join(a);
    let done = AtomicI64::new(0);
    let began = Instant::now();
    let before = cpu();
    let goes_on =
        || done.load(Ordering::Relaxed) < a.int("msgs", 0) as i64 && began.elapsed().as_secs_f64() < a.num("secs", 4.0);
    std::thread::scope(|scope| {
        for number in 0..a.int("consumers", 4) {
            let done = &done;
            let goes_on = &goes_on;
            let topic_id = &topic_id;
            let mut acquired: Vec<Acquired> = (0..partitions).map(|index| (index, Vec::new())).collect();
            scope.spawn(move || {
                let mut connection = Connection::open(a);
                for epoch in (0..).take_while(|_| goes_on()) {
                    let answer = connection.ask(78, 1, true, &fetch(a, number, epoch, topic_id, &acquired));
                    let ranges = acquired.iter().flat_map(|(_, ranges)| ranges);
                    done.fetch_add(ranges.map(|(first, last)| last - first + 1).sum(), Ordering::Relaxed);
                    acquired = read(answer);
                }
            });
        }
    });
    let msgs = done.into_inner() as f64;
    report(&[
        ("msgs", msgs),
        ("bytes", msgs * a.num("size", 1024.0)),
        ("secs", began.elapsed().as_secs_f64()),
        ("client_cpu", cpu() - before),
    ]);
}

/// The only consumer of its share group.
pub struct ShareConsumer<'a> {
    args: &'a Args,
    connection: Connection,
    topic_id: Vec<u8>,
    epoch: i32,
    acquired: Vec<Acquired>,
}

impl ShareConsumer<'_> {
    pub fn join(args: &Args) -> ShareConsumer<'_> {
        let (topic_id, partitions) = join(args);
        let acquired = (0..partitions).map(|index| (index, Vec::new())).collect();
        ShareConsumer {
            args,
            connection: Connection::open(args),
            topic_id,
            epoch: 0,
            acquired,
        }
    }
}

impl Consumer for ShareConsumer<'_> {
    fn send(&mut self) {
        let body = fetch(self.args, 0, self.epoch, &self.topic_id, &self.acquired);
        let frame = self.connection.frame(78, 1, true, &body);
        self.connection.send(&frame);
        self.epoch += 1;
    }

    fn receive(&mut self) -> Option<i64> {
        self.acquired = read(self.connection.receive(true));
        self.acquired.retain(|(_, ranges)| !ranges.is_empty());
        self.acquired
            .iter()
            .flat_map(|(_, ranges)| ranges)
            .map(|(_, last)| *last)
            .max()
    }
}

/// Lets a group with the name of the topic begin at its first record. Returns the topic id and the number of
/// partitions.
fn join(a: &Args) -> (Vec<u8>, i32) {
    let mut connection = Connection::open(a);
    let group = a.topic();
    connection.find_coordinator(group);
    let config = Body::default()
        .i32(1)
        .i8(32)
        .text(group)
        .i32(1)
        .text("share.auto.offset.reset")
        .i8(0)
        .text("earliest")
        .i8(0);
    connection.ask(44, 0, false, &config);
    let until = Instant::now() + TIMEOUT;
    let mut epoch = 0;
    loop {
        assert!(Instant::now() < until, "the group gets no partitions");
        std::thread::sleep(Duration::from_millis(100));
        let member = Body::default().compact_text(group).compact_text("member").i32(epoch);
        let mut answer = connection.ask(76, 1, true, &member.compact(0).compact(2).compact_text(group).i8(0));
        let _ = (answer.i32(), answer.i16(), answer.compact_text(), answer.compact_text());
        epoch = answer.i32();
        answer.i32();
        if answer.i8() > 0 && answer.compact() > 1 {
            let topic_id = answer.raw(16).to_vec();
            let partitions = answer.compact() as i32 - 1;
            if partitions as usize == a.int("partitions", 6) {
                return (topic_id, partitions);
            }
        }
    }
}

/// A ShareFetch that accepts the records of the last one.
fn fetch(a: &Args, member: usize, epoch: i32, topic_id: &[u8], acquired: &[Acquired]) -> Body {
    let records = a.int("records", 500) as i32;
    let session = Body::default()
        .compact_text(a.topic())
        .compact_text(&format!("m{member}"))
        .i32(epoch);
    let mut body = session
        .i32(100)
        .i32(1)
        .i32(50 << 20)
        .i32(records)
        .i32(records)
        .compact(2);
    body.0.extend(topic_id);
    body = body.compact(acquired.len() as u32 + 1);
    for (index, ranges) in acquired {
        body = body.i32(*index).compact(ranges.len() as u32 + 1);
        body = ranges
            .iter()
            .fold(body, |body, (first, last)| {
                body.i64(*first).i64(*last).compact(2).i8(1).i8(0)
            })
            .i8(0);
    }
    body.i8(0).compact(1).i8(0)
}

fn read(mut answer: Answer) -> Vec<Acquired> {
    answer.i32();
    assert_eq!(answer.i16(), 0, "the error of a ShareFetch");
    let _ = (answer.compact_text(), answer.i32());
    let mut acquired = Vec::new();
    for _ in 1..answer.compact() {
        answer.raw(16);
        for _ in 1..answer.compact() {
            let (index, error, _, refusal, _) = (
                answer.i32(),
                answer.i16(),
                answer.compact_text(),
                answer.i16(),
                answer.compact_text(),
            );
            assert_eq!((error, refusal), (0, 0), "the errors of a partition");
            // The leader, with its tagged fields.
            answer.raw(9);
            let size = answer.compact().saturating_sub(1);
            answer.raw(size as usize);
            let ranges = (1..answer.compact()).map(|_| ((answer.i64(), answer.i64()), answer.raw(3).len()).0);
            acquired.push((index, ranges.collect()));
            answer.i8();
        }
        answer.i8();
    }
    acquired
}
