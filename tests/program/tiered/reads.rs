//! Reads and retention on one node whose store works.

use super::*;
use crate::support::client::fetch_request;
use crate::support::log::{FIRST_TIMESTAMP, read_committed};
use crate::support::tool;
use crate::support::transactional::Producer;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::FetchResponse;
use ottla_records::batch::batches;
use ottla_records::build::BatchBuilder;
use ottla_records::compress::{Codec, Compression};

const MIB: usize = 1 << 20;

fn fetch_all(partitions: i32, offset: i64, max_bytes: usize) -> FetchRequest {
    let mut request = fetch_request("t", 0, offset);
    let others = (1..partitions).flat_map(|index| fetch_request("t", index, offset).topics.remove(0).partitions);
    request.topics[0].partitions.extend(others);
    request.max_bytes = max_bytes as i32;
    request
}

#[test]
fn records_are_served_from_the_store_also_after_a_kill() {
    let site = Site::new();
    let (broker, mut client) = site.start_with_records(&[]);
    let offsets = [EARLIEST, LATEST_TIERED, EARLIEST_PENDING_UPLOAD].map(|at| client.offset_for("t", 0, at).unwrap().1);
    assert_eq!(offsets, [0, 8, 9]);
    assert_serves(&mut client, 0..10);
    let bytes = 9 * large(BatchSpec::default()).len() as u64;
    assert_eq!(
        ["remotelogsizebytes", "remotefetchbytes_total"].map(|name| site.metric(name)),
        [bytes; 2]
    );
    wait_for_value(|| files(&site.folder.join("data/t-0"), ".log").len(), 1);
    let said = tool::ask(broker.port, "doctor --min-free-percent 0");
    assert!(
        said.contains("t (0.3 MiB local, 2.6 MiB remote, copy lag 0.0 MiB)"),
        "{said}"
    );
    broker.kill();
    let (_broker, mut client) = site.start(&[]);
    assert_serves(&mut client, 0..10);
}

#[test]
fn large_segments_are_searched_by_offset_and_time() {
    let site = Site::new();
    let (_broker, mut client) = site.start(&[]);
    create(
        &mut client,
        1,
        &[("segment.bytes", "7000000"), ("max.message.bytes", "4000000")],
    );
    for index in 0..200 {
        let mut builder = BatchBuilder::new(BatchSpec::default());
        let size = if index == 70 { MIB } else { 20_000 };
        for offset in 3 * index..3 * index + 3 {
            builder.push(FIRST_TIMESTAMP + 10 * offset, None, Some(&vec![0; size]), &[]);
        }
        client
            .produce("t", 0, builder.finish(Compression::of(Codec::None)))
            .unwrap();
    }
    // This closes the active segment, too.
    client.set_topic_config("t", "local.retention.ms", "1").unwrap();
    await_offset(&mut client, EARLIEST_LOCAL, 600);
    for offset in (0..600).rev() {
        let Some(Records::Bytes(bytes)) = client.fetch("t", 0, offset).unwrap().records else {
            panic!()
        };
        assert_eq!(batches(&bytes).next().unwrap().header.base_offset, offset / 3 * 3);
        assert_eq!(
            client.offset_for("t", 0, FIRST_TIMESTAMP + 10 * offset - 5).unwrap(),
            (0, offset)
        );
    }
    assert_eq!(client.offset_for("t", 0, FIRST_TIMESTAMP + 6_000).unwrap(), (0, -1));
    assert_eq!(client.delete_records("t", 0, 100).unwrap(), Ok(100));
    assert_eq!(client.offset_for("t", 0, 0).unwrap(), (0, 100));
    assert_eq!(client.fetch("t", 0, 99).unwrap().error_code, 1);
}

#[test]
fn aborted_records_stay_hidden_wherever_their_marker_is() {
    let site = Site::new();
    let (_broker, mut client) = site.start(&[]);
    create(&mut client, 1, &[("segment.ms", &i64::MAX.to_string())]);
    let mut producers = ["remote-marker", "committed", "local-marker"].map(|name| Producer::begin(&mut client, name));
    for producer in &mut producers {
        let key = producer.name.clone();
        assert_eq!(producer.try_send(&mut client, 12, ("t", 0), &key).unwrap().0, 0);
    }
    for (producer, after_marker) in producers.iter_mut().zip([8, 13, 18]) {
        write(&mut client, 0, 4);
        assert_eq!(client.offset_for("t", 0, LATEST_TIERED).unwrap(), (0, -1));
        assert_eq!(producer.end(&mut client, 5, producer.name == "committed"), 0);
        await_offset(&mut client, -1, after_marker);
    }
    await_offset(&mut client, EARLIEST_LOCAL, 14);
    let mut keys = read_committed(&mut client, "t", 0).unwrap();
    keys.retain(|key| key != "large");
    assert_eq!(keys, ["committed"]);
}

#[test]
fn retention_covers_both_tiers() {
    let site = Site::new();
    let (_broker, mut client) = site.start_with_records(&[]);
    client.set_topic_config("t", "retention.bytes", "2000000").unwrap();
    wait_for_value(|| files(&site.store(), ".log").len(), 2);
    assert_serves(&mut client, 3..10);
    client.set_topic_config("t", "retention.ms", "1").unwrap();
    await_offset(&mut client, EARLIEST, 10);
    wait_until(|| files(&site.store(), "").is_empty());
}

#[test]
fn local_records_do_not_crowd_out_the_remote_ones_of_a_fetch() {
    let site = Site::new();
    let (_broker, mut client) = site.start(&[]);
    create(&mut client, 2, &[]);
    write(&mut client, 1, 1);
    write(&mut client, 0, 4);
    await_offset(&mut client, EARLIEST_LOCAL, 3);
    let response: FetchResponse = client.call(12, &fetch_all(2, 0, 50 * MIB)).unwrap();
    assert!(response.responses[0].partitions.iter().all(|data| bytes_in(data) > 0));
}

#[cfg(target_os = "linux")]
#[test]
fn small_fetches_from_many_partitions_do_not_load_the_same_records_again_and_again() {
    let site = Site::new();
    let (broker, mut client) = site.start(&[("ottla.remote.storage.memory.bytes", &(16 * MIB).to_string())]);
    create(&mut client, 16, &[]);
    for partition in 0..16 {
        for _ in 0..35 {
            client.produce("t", partition, plain_batch("small", 1, 30_000)).unwrap();
        }
        wait_for_value(|| client.offset_for("t", partition, EARLIEST_LOCAL).unwrap().1, 34);
    }
    let before = broker.read_bytes();
    for (offset, partition) in (0..34).flat_map(|offset| (0..16).map(move |partition| (offset, partition))) {
        let request = FetchRequest {
            max_bytes: 40_000,
            ..fetch_request("t", partition, offset)
        };
        let mut response: FetchResponse = client.call(12, &request).unwrap();
        let Some(Records::Bytes(bytes)) = response.responses[0].partitions[0].records.take() else {
            panic!()
        };
        assert_eq!(batches(&bytes).next().unwrap().header.base_offset, offset);
    }
    let loaded = broker.read_bytes() - before;
    assert!(loaded < 4 * 16 * MIB, "{loaded}");
}

/// KAFKA-16073.
#[test]
fn a_reader_never_falls_between_the_tiers() {
    let site = Site::new();
    let (_broker, mut client) = site.start_with_records(&[]);
    for oldest in (9..60).step_by(3) {
        write(&mut client, 0, 3);
        while client.offset_for("t", 0, EARLIEST_LOCAL).unwrap().1 == oldest {
            let data = client.fetch("t", 0, oldest + 2).unwrap();
            assert_eq!(
                (data.error_code, bytes_in(&data)),
                (0, large(BatchSpec::default()).len())
            );
        }
    }
}

/// KAFKA-19462, KAFKA-19763 and KAFKA-19795.
#[test]
fn remote_reads_keep_to_the_limits_of_the_request_and_of_the_memory() {
    let site = Site::new();
    let (broker, mut client) = site.start(&[("ottla.remote.storage.memory.bytes", &(32 * MIB).to_string())]);
    create(&mut client, 8, &[]);
    for partition in 0..8 {
        write(&mut client, partition, 61);
        wait_for_value(|| client.offset_for("t", partition, EARLIEST_LOCAL).unwrap().1, 60);
    }
    let one = large(BatchSpec::default()).len();
    for max_bytes in [1, 700_000, 2 * MIB].repeat(5) {
        let response: FetchResponse = client.call(12, &fetch_all(8, 0, max_bytes)).unwrap();
        let bytes: usize = response.responses[0].partitions.iter().map(bytes_in).sum();
        assert!((one..=max_bytes.max(one)).contains(&bytes), "{bytes} of {max_bytes}");
    }
    let before = broker.memory();
    // These clients ask for all 140 MB, and read nothing.
    let _stalled = Vec::from_iter((0..20).map(|segment| {
        let mut stalled = broker.client();
        (0..8).for_each(|_| drop(stalled.ask(12, &fetch_all(8, 3 * segment, 50 * MIB))));
        stalled
    }));
    for _ in 0..3 {
        assert_serves(&mut client, 0..61);
    }
    if let Some((before, after)) = before.zip(broker.memory()) {
        assert!(after.peak < before.peak + 64 * MIB, "{before:?} {after:?}");
    }
}

#[test]
fn a_start_needs_no_old_metadata_records_unless_its_snapshot_is_damaged() {
    let site = Site::new();
    site.start_with_records(&[]).0.stop();
    std::fs::write(site.folder.join("data/remote-log-metadata-snapshot"), "damaged").unwrap();
    let (broker, mut client) = site.start(&[]);
    assert_serves(&mut client, 0..10);
    for partition in 0..2 {
        client
            .delete_records("__remote_log_metadata", partition, -1)
            .unwrap()
            .unwrap();
    }
    broker.stop();
    let (_broker, mut client) = site.start(&[]);
    assert_serves(&mut client, 0..10);
}

#[test]
fn dump_log_shows_the_metadata() {
    let site = Site::new();
    site.start_with_records(&[]).0.stop();
    let logs = files(&site.folder.join("data"), ".log")
        .into_iter()
        .map(|path| path.display().to_string());
    let logs = Vec::from_iter(logs.filter(|path| path.contains("__remote")));
    let dump = tool::run(&format!(
        "dump-log --remote-log-metadata-decoder --files {}",
        logs.join(",")
    ))
    .output;
    assert!(dump.contains("startOffset=3, endOffset=5, brokerId=1,"), "{dump}");
    assert_eq!(dump.matches("state=COPY_SEGMENT_FINISHED").count(), 3);
}
