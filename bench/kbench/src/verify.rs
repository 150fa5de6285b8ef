//! Writes unique records with acks=all, and checks that each is later found at the offset that was acknowledged.

use crate::cluster::{Cluster, Exchange};
use crate::requests::{Session, fetch, fetched, produce, produced};
use crate::wire::{Answer, Body};
use crate::{Args, batch_of, report};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

/// With several writers, the load goes on while one of them waits for a broker.
const WRITERS: usize = 4;
const PARTITIONS_PER_WRITE: i32 = 100;
const SLOW_WRITE: Duration = Duration::from_secs(3);
/// Position of the CRC in a batch. The broker changes only bytes before it.
const CRC_AT: usize = 17;

/// The command `verify`: writes to every partition of `topics`, goes on with `rate` records a second until standard
/// input ends, and reads everything back. Prints a line after the first phase and after the last. Panics on a loss.
pub fn verify(a: &Args) {
    let mut writers = writers(a);
    in_parallel(&mut writers, |writer| {
        (0..writer.chunks.len()).for_each(|chunk| writer.write(chunk))
    });
    report(&[("records", writers.iter().map(|writer| writer.records as f64).sum())]);
    let rate = a.num("rate", 0.0) / writers.len() as f64;
    if rate > 0.0 {
        let input = std::thread::spawn(|| std::io::stdin().lines().count());
        in_parallel(&mut writers, |writer| writer.load(rate, || !input.is_finished()));
    }
    in_parallel(&mut writers, Writer::read_back);
    let longest = writers
        .iter()
        .map(|writer| writer.longest_write)
        .max()
        .unwrap_or_default();
    let records = writers.iter().map(|writer| writer.records as f64).sum();
    report(&[("records", records), ("longest_write_secs", longest.as_secs_f64())]);
}

fn writers(a: &Args) -> Vec<Writer<'_>> {
    let new = |_| Writer {
        cluster: Cluster::new(a),
        chunks: Vec::new(),
        records: 0,
        longest_write: Duration::ZERO,
    };
    let mut writers: Vec<_> = (0..WRITERS).map(new).collect();
    for (topic, count) in a.topics() {
        for first in (0..count).step_by(PARTITIONS_PER_WRITE as usize) {
            let partitions = first..count.min(first + PARTITIONS_PER_WRITE);
            writers[0].chunks.push(Chunk {
                topic,
                partitions,
                acknowledged: BTreeMap::new(),
            });
            writers.rotate_left(1);
        }
    }
    writers.retain(|writer| !writer.chunks.is_empty());
    writers
}

fn in_parallel<'a>(writers: &mut [Writer<'a>], work: impl Fn(&mut Writer<'a>) + Sync) {
    std::thread::scope(|scope| {
        for writer in writers {
            scope.spawn(|| work(writer));
        }
    });
}

/// Partitions that are written together.
struct Chunk<'a> {
    topic: &'a str,
    partitions: Range<i32>,
    /// For each partition, the offsets and batches that were acknowledged and not yet read back.
    acknowledged: BTreeMap<i32, VecDeque<(i64, Vec<u8>)>>,
}

struct Writer<'a> {
    cluster: Cluster,
    chunks: Vec<Chunk<'a>>,
    records: usize,
    /// The longest time until a write of the load was acknowledged, with its retries.
    longest_write: Duration,
}

impl Writer<'_> {
    fn write(&mut self, chunk: usize) {
        let chunk = &mut self.chunks[chunk];
        let batch = |index| batch_of(&[format!("{}-{index} {}", chunk.topic, self.records).as_bytes()], false);
        let batches = chunk.partitions.clone().map(|index| (index, batch(index))).collect();
        self.cluster.complete(
            chunk.topic,
            chunk.partitions.clone().collect(),
            &mut Write { chunk, batches },
        );
        self.records += chunk.partitions.len();
    }

    fn load(&mut self, rate: f64, goes_on: impl Fn() -> bool) {
        for chunk in (0..self.chunks.len()).cycle().take_while(|_| goes_on()) {
            let began = Instant::now();
            self.write(chunk);
            self.longest_write = self.longest_write.max(began.elapsed());
            if began.elapsed() > SLOW_WRITE {
                eprintln!("a write took {:.1?}", began.elapsed());
            }
            let interval = Duration::from_secs_f64(self.chunks[chunk].partitions.len() as f64 / rate);
            std::thread::sleep(interval.saturating_sub(began.elapsed()));
        }
    }

    fn read_back(&mut self) {
        for chunk in &mut self.chunks {
            self.cluster
                .complete(chunk.topic, chunk.partitions.clone().collect(), &mut Read(chunk));
        }
    }
}

struct Write<'a, 'b> {
    chunk: &'b mut Chunk<'a>,
    batches: BTreeMap<i32, Vec<u8>>,
}

impl Exchange for Write<'_, '_> {
    const API: (i16, i16) = (0, 7);

    fn request(&self, partitions: &[i32]) -> Body {
        let batches: Vec<_> = partitions
            .iter()
            .map(|index| (*index, &self.batches[index][..]))
            .collect();
        produce(self.chunk.topic, -1, &batches)
    }

    fn response(&mut self, answer: Answer) -> Vec<(i32, Result<(), String>)> {
        let results = produced(answer).into_iter().map(|partition| {
            if partition.error != 0 {
                return (partition.index, Err(format!("Produce error {}", partition.error)));
            }
            let batch = self
                .batches
                .remove(&partition.index)
                .expect("one response for each partition");
            self.chunk
                .acknowledged
                .entry(partition.index)
                .or_default()
                .push_back((partition.offset, batch));
            (partition.index, Ok(()))
        });
        results.collect()
    }
}

struct Read<'a, 'b>(&'b mut Chunk<'a>);

impl Exchange for Read<'_, '_> {
    const API: (i16, i16) = (1, 7);

    fn request(&self, partitions: &[i32]) -> Body {
        let offsets: Vec<_> = partitions
            .iter()
            .map(|index| (*index, self.0.acknowledged[index][0].0))
            .collect();
        fetch(self.0.topic, Session::NONE, &offsets)
    }

    fn response(&mut self, answer: Answer) -> Vec<(i32, Result<(), String>)> {
        let results = fetched(answer).1.into_iter().map(|partition| {
            let topic = self.0.topic;
            let index = partition.index;
            let error = partition.error;
            let unread = self.0.acknowledged.get_mut(&index).expect("a requested partition");
            for (offset, batch) in partition.batches() {
                // Batches in between come from attempts that were not acknowledged.
                if let Some((at, written)) = unread.front().filter(|(at, _)| *at <= offset) {
                    let is_same = *at == offset && written[CRC_AT..] == batch[CRC_AT..];
                    assert!(is_same, "{topic}-{index}: the record at offset {at} is lost");
                    unread.pop_front();
                }
            }
            (
                index,
                unread
                    .front()
                    .map_or(Ok(()), |(at, _)| Err(format!("offset {at} is missing, error {error}"))),
            )
        });
        results.collect()
    }
}
