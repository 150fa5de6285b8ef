//! An administrator moves the data to new disks: one copy while the brokers run, and a second one after they have stopped. The second
//! copy deletes nothing, so the files that were removed in between are back.

use crate::cluster::brokers;
use crate::damage::{Damage, take_copy};
use crate::stories::full_stop::Clients;
use crate::stories::{ALONE, CLUSTER, Stage, Story, story};
use crate::topics::{LATEST, LONG};

pub const ALL: &[Story] = &[
    story("node-is-copied-twice", ALONE, |stage| Box::pin(copied_twice(stage))),
    story("cluster-is-copied-twice", CLUSTER, |stage| {
        Box::pin(copied_twice(stage))
    }),
];

async fn copied_twice(stage: &Stage) {
    LONG.create().await;
    let mut clients = Clients::new(stage);
    clients.work().await;
    for broker in brokers() {
        // The copy has segments that were not compacted yet.
        stage.write(LATEST.partition(0), 100).await;
        take_copy(*broker).await.expect("a copy");
    }
    for _ in 0..3 {
        clients.work().await;
    }
    for broker in brokers() {
        stage.cluster.stop(*broker).await;
    }
    for broker in brokers() {
        stage.damage(Damage::OldFilesAdded, *broker, "");
        stage.cluster.start(*broker);
    }
    for broker in brokers() {
        stage.let_lead(*broker).await;
        clients.judge().await;
    }
    stage.expect_all_to_run().await;
}
