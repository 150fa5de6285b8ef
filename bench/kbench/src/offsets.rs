//! Measures committed offsets: how much a commit costs, and how soon a restarted broker has loaded them.

use crate::wire::{Body, Connection, retried};
use crate::{Args, cpu, report};
use std::time::Instant;

fn commit(group: &str, topic: &str, partitions: impl ExactSizeIterator<Item = i32>, offset: i64) -> Body {
    let body = Body::default().text(group).i32(-1).text("").i16(-1);
    let body = body.i32(1).text(topic).i32(partitions.len() as i32);
    partitions.fold(body, |body, p| body.i32(p).i64(offset).i32(-1).text(""))
}

/// Reads an OffsetCommit v7 response and returns its first error.
fn committed(connection: &mut Connection) -> i16 {
    let mut answer = connection.receive(false);
    answer.i32();
    let mut worst = 0;
    let topics = answer.i32();
    for _ in 0..topics {
        answer.text();
        for _ in 0..answer.i32() {
            answer.i32();
            worst = std::cmp::max(worst, answer.i16().abs());
        }
    }
    worst
}

fn commit_once(connection: &mut Connection, body: &Body) {
    connection.find_coordinator("any");
    retried(|| {
        let frame = connection.frame(8, 7, false, body);
        connection.send(&frame);
        committed(connection)
    });
}

/// The command `commits`: sends `n` OffsetCommits of `each` partitions for `groups` groups, each with its own
/// connection and `depth` requests in flight. Few threads serve many connections, so the broker rarely has to wake one.
pub fn commits(a: &Args) {
    let (n, groups, depth, each) = (
        a.int("n", 100_000),
        a.int("groups", 50),
        a.int("depth", 4),
        a.int("each", 2),
    );
    let partitions = a.int("partitions", 100) as i32;
    let mut connections: Vec<(String, Connection)> = (0..groups)
        .map(|i| (format!("commits-{i}"), Connection::open(a)))
        .collect();
    for (group, connection) in &mut connections {
        commit_once(connection, &commit(group, a.topic(), 0..each as i32, 0));
    }
    let start = Instant::now();
    let cpu0 = cpu();
    let rounds = n / groups / depth;
    std::thread::scope(|scope| {
        for mine in connections.chunks_mut(groups.div_ceil(a.int("threads", 2))) {
            scope.spawn(move || {
                for round in 0..rounds {
                    for (group, connection) in mine.iter_mut() {
                        let mut frames = Vec::new();
                        for i in 0..depth {
                            let nth = (round * depth + i) as i32;
                            let chosen = (0..each as i32).map(|p| (nth + p) % partitions);
                            frames.extend(connection.frame(
                                8,
                                7,
                                false,
                                &commit(group, a.topic(), chosen, i64::from(nth)),
                            ));
                        }
                        connection.send(&frames);
                    }
                    for (_, connection) in mine.iter_mut() {
                        (0..depth).for_each(|_| assert_eq!(committed(connection), 0, "OffsetCommit"));
                    }
                }
            });
        }
    });
    let done = (rounds * groups * depth) as f64;
    report(&[
        ("commits", done),
        ("secs", start.elapsed().as_secs_f64()),
        ("client_cpu", cpu() - cpu0),
    ]);
}

/// The command `offsets`: commits one offset for each of `groups` × `partitions` as fast as possible.
pub fn offsets(a: &Args) {
    let groups = a.int("groups", 1000);
    let partitions = a.int("partitions", 1000) as i32;
    let start = Instant::now();
    let mut connection = Connection::open(a);
    for group in 0..groups {
        commit_once(
            &mut connection,
            &commit(&format!("loaded-{group}"), a.topic(), 0..partitions, offset_of(group)),
        );
    }
    report(&[
        ("offsets", groups as f64 * f64::from(partitions)),
        ("secs", start.elapsed().as_secs_f64()),
    ]);
}

fn offset_of(group: usize) -> i64 {
    1_000_000 + group as i64
}

/// The command `loaded`: waits until the broker returns the offsets that `offsets` has committed for each group.
/// Compares `all` partitions of one group.
pub fn loaded(a: &Args) {
    let groups = a.int("groups", 1000);
    let partitions = a.int("partitions", 1000) as i32;
    let start = Instant::now();
    let mut connection = Connection::open(a);
    let mut first = None;
    for group in 0..groups {
        let asked = if group == 0 {
            0..partitions
        } else {
            partitions - 1..partitions
        };
        let body = Body::default()
            .text(&format!("loaded-{group}"))
            .i32(1)
            .text(a.topic())
            .i32(asked.len() as i32);
        let body = asked.clone().fold(body, Body::i32);
        retried(|| {
            let mut answer = connection.ask(9, 5, false, &body);
            answer.i32();
            let mut offsets = Vec::new();
            for _ in 0..answer.i32() {
                answer.text();
                for _ in 0..answer.i32() {
                    answer.i32();
                    offsets.push(answer.i64());
                    answer.i32();
                    answer.text();
                    answer.i16();
                }
            }
            let error = answer.i16();
            assert!(
                error != 0 || offsets == vec![offset_of(group); asked.len()],
                "other offsets than were committed"
            );
            error
        });
        first.get_or_insert(start.elapsed());
    }
    report(&[
        ("first_ms", first.unwrap_or_default().as_secs_f64() * 1e3),
        ("secs", start.elapsed().as_secs_f64()),
    ]);
}

/// The command `idle`: creates `n` idle groups. With the kind `offset` they have a committed offset, with `classic` or
/// `consumer` a member.
pub fn idle(a: &Args) {
    let n = a.int("n", 10_000);
    let kind = a.text("kind", "offset");
    let start = Instant::now();
    let mut connection = Connection::open(a);
    connection.find_coordinator("any");
    for i in 0..n {
        let group = format!("{}-{i}", a.text("group", kind));
        match kind {
            "offset" => {
                let body = commit(&group, a.topic(), 0..1, 7);
                retried(|| {
                    let frame = connection.frame(8, 7, false, &body);
                    connection.send(&frame);
                    committed(&mut connection)
                });
            }
            "classic" => crate::members::settle_alone(&mut connection, &group, a.topic()),
            "consumer" => crate::members::join_alone(&mut connection, &group, a.topic()),
            other => panic!("no such kind: {other}"),
        }
    }
    report(&[("groups", n as f64), ("secs", start.elapsed().as_secs_f64())]);
}
