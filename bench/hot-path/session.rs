//! Appends records to one partition, and fetches them in the sessions of a follower and a consumer that also have idle
//! partitions. `compat/tests/test_hot_path.py` counts the instructions inside `measured`.

#[path = "../../tests/support/fetching.rs"]
mod fetching;

use fetching::{Leader, SessionClient, TOPIC_ID};
use ottla_disk::log::{Log, LogLocation};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [idle, folder] = &arguments[..] else {
        eprintln!("hot-path-session IDLE_PARTITIONS FOLDER");
        std::process::exit(2);
    };
    let partitions = 1 + idle.parse::<i32>().expect("a number");
    // The idle partitions share one empty log, because thousands would take minutes to create under valgrind.
    let logs = [0, 1].map(|index| {
        let location = LogLocation::alone(Path::new(folder).join(format!("t-{index}")), "t", index, TOPIC_ID);
        Arc::new(Log::create(location, Arc::default(), 0).expect("a folder that can be written to"))
    });
    let leader = Leader::new(partitions, &[1, 2], move |index| logs[usize::from(index > 0)].clone());
    (0..partitions).for_each(|index| drop(leader.partition(index)));
    let mut clients = [Some(2), None].map(|follower| SessionClient::new(&leader, follower, partitions));
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let runtime = runtime.expect("a runtime");
    let mut round = |end| {
        leader.append();
        for client in &mut clients {
            let answer = runtime.block_on(client.fetch(Duration::ZERO));
            assert!(
                answer
                    .and_then(|answer| answer.records)
                    .is_some_and(|records| !records.is_empty())
            );
            client.seek(0, end);
            runtime.block_on(client.fetch(Duration::ZERO));
        }
    };
    round(1);
    measured(&mut || (2..200).for_each(&mut round));
    // Dropping the partitions would take longer than the rest.
    std::process::exit(0);
}

#[inline(never)]
fn measured(work: &mut dyn FnMut()) {
    work();
}
