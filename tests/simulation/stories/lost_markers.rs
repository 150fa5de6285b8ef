//! A single node loses power again and again while producers write transactions. Its coordinators keep all their records, but
//! the partitions lose their ends. No marker that the node writes again may have the wrong outcome.
//!
//! This story depends on its seed, and every twentieth seed plays it.

use crate::configs::{TOPIC, set_config};
use crate::readers::read_all;
use crate::repairs;
use crate::stories::{ALONE, PATIENCE, Stage, Story, story};
use crate::topics::{INTERNAL, PARTS};
use crate::transactions::{Epochs, Transactional};
use ottla_base::system::simulated::{chance, disk, hosts};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub const LOST_MARKERS: Story = story("markers-lost-again-and-again", ALONE, |stage| {
    Box::pin(lose_markers(stage))
});

const POWER_FAILURES: usize = 12;

async fn lose_markers(stage: &Stage) {
    let own = hosts::current().expect("the host of the clients");
    let (stop, stopping) = watch::channel(false);
    let mut producers = JoinSet::new();
    for (number, epochs) in [Epochs::Shared, Epochs::Shared, Epochs::OnePerTransaction]
        .into_iter()
        .enumerate()
    {
        let (name, history) = (format!("t{number}"), stage.history.clone());
        producers.spawn(own.own(Transactional { name, history }.run(epochs, stopping.clone())));
    }
    sleep(Duration::from_secs(5)).await;
    for _ in 0..POWER_FAILURES {
        // Short segments let compaction remove the records of transactions whose markers are not flushed yet.
        let segment_ms = ["200", "600000"][chance::below(2) as usize];
        set_config(TOPIC, INTERNAL[1], "segment.ms", segment_ms).await;
        sleep(Duration::from_millis(2_000 + chance::below(2_000))).await;
        disk::flush_all(&stage.cluster.folder(1)).expect("a folder in memory can be read");
        sleep(Duration::from_millis(chance::below(3_000))).await;
        lose_power(stage).await;
    }
    stop.send_replace(true);
    let Ok(transactions) = timeout(PATIENCE, producers.join_all()).await else {
        return stage.history.waited_for("the producers do not end");
    };
    for partition in PARTS.all_partitions() {
        if timeout(2 * PATIENCE, read_all(partition, &stage.history))
            .await
            .is_err()
        {
            stage.history.waited_for(format_args!("{partition} cannot be read"));
        }
    }
    let repairs = repairs::judge(&transactions, &stage.history);
    stage.history.note(format_args!("{repairs} markers were written again"));
}

async fn lose_power(stage: &Stage) {
    stage.cluster.kill(1).await;
    for index in 0..2 {
        let coordinator = stage.cluster.folder(1).join(format!("{}-{index}", INTERNAL[1]));
        disk::flush_all(&coordinator).expect("the folder of a node that does not run");
    }
    stage.cluster.lose_power(1).await;
    let longest_ms = [100, 100, 30_000][chance::below(3) as usize];
    sleep(Duration::from_millis(chance::below(longest_ms))).await;
    stage.cluster.start(1);
}
