//! Starts the background tasks of a broker.

use crate::broker::absolute;
use crate::chores::lifecycle::Lifecycle;
use crate::chores::{cleaning, failures, flushing, housekeeping, isr, memory, placing, probing, verifying};
use crate::coordinator::hanging::{Hanging, OpenTransactions};
use crate::coordinator::markers::Markers;
use crate::replication::hosting::Hosting;
use crate::services::Services;
use ottla_base::clock::milliseconds;
use ottla_base::critical_task;
use ottla_base::system::Tasks;
use std::sync::Arc;
use tokio::sync::{Notify, watch};

/// The background tasks of a broker.
pub struct Chores {
    /// These use the `Lifecycle`, so they must have ended before the broker hands over its partitions.
    pub reporting: Tasks<()>,
    /// These may wait for a disk. They must have ended before the logs are closed.
    pub working: Tasks<()>,
    /// These run until they are dropped, which must not happen while clients can still write.
    pub flush_timers: Tasks<()>,
}

/// Starts all background tasks. `cut_off` is notified if a failed log dir could not be reported to any controller in
/// time. The caller ends the tasks through `stop` and then joins them. If a task that is wrapped in
/// `critical_task::watch` panics, the node ends.
pub fn start(
    hosting: &Arc<Hosting>,
    services: &Arc<Services>,
    lifecycle: &Arc<Lifecycle>,
    mut stop: watch::Receiver<bool>,
    cut_off: Arc<Notify>,
    hanging: OpenTransactions,
) -> Chores {
    let mut chores = Tasks::new();
    let flush_timers = flush_timers(hosting, services);
    maintain_logs(&mut chores, hosting, services, &stop);
    let (published, channel) = (services.metadata.published.clone(), services.controller.channel.clone());
    let epoch = lifecycle.shared_epoch();
    let placing = placing::run(hosting.clone(), published, epoch.clone(), channel.clone(), stop.clone());
    chores.spawn(critical_task::watch("the making of logs", placing));
    let isr = isr::run(hosting.clone(), epoch, channel, stop.clone());
    chores.spawn(critical_task::watch(
        "what the controller is told of replicas in sync",
        isr,
    ));
    let markers = markers(services).run(stop.clone());
    chores.spawn(critical_task::watch(
        "what partitions are told of transactions",
        markers,
    ));
    let hanging = hanging.end(stop.clone());
    chores.spawn(critical_task::watch("the ending of transactions that hang", hanging));
    let pruning = services.coordinators.shares.clone().prune_regularly(stop.clone());
    chores.spawn(critical_task::watch("pruning the states of share groups", pruning));
    if let Some(forwarding) = services.process.client_metrics.forwarding(stop.clone()) {
        chores.spawn(forwarding);
    }
    chores.spawn(memory::run(stop.clone()));
    let mut reporting = Tasks::new();
    let cordoned = tell_cordoned(services.clone(), lifecycle.clone(), stop.clone());
    reporting.spawn(critical_task::watch(
        "what the controller is told of log dirs",
        cordoned,
    ));
    let current = services.metadata.config();
    let metadata = absolute(current.metadata_log_dir());
    let patience = milliseconds(current.log_dir_failure_timeout_ms());
    let failures = failures::run(hosting.clone(), metadata, lifecycle.clone(), patience, cut_off);
    let failures = async move {
        tokio::select! {
            biased;
            () = failures => {}
            _ = stop.wait_for(|stopping| *stopping) => {}
        }
    };
    reporting.spawn(critical_task::watch(
        "what the controller is told of failed log dirs",
        failures,
    ));
    Chores {
        reporting,
        working: chores,
        flush_timers,
    }
}

fn flush_timers(hosting: &Arc<Hosting>, services: &Services) -> Tasks<()> {
    let mut timers = Tasks::new();
    for dir in hosting.dirs.dirs() {
        let (config, clock) = (services.metadata.config(), services.process.clock.clone());
        let timer = flushing::by_time(hosting.clone(), dir.clone(), config, clock);
        timers.spawn(critical_task::watch("the flushing of logs by time", timer));
    }
    timers
}

/// Starts the tasks that work on logs.
fn maintain_logs(
    chores: &mut Tasks<()>,
    hosting: &Arc<Hosting>,
    services: &Arc<Services>,
    stop: &watch::Receiver<bool>,
) {
    let config = {
        let services = services.clone();
        move || services.metadata.config()
    };
    let housekeeping = housekeeping::run(
        hosting.clone(),
        config.clone(),
        services.process.clock.clone(),
        stop.clone(),
    );
    chores.spawn(critical_task::watch("what logs need now and then", housekeeping));
    let flushing = flushing::full_segments(hosting.clone(), services.process.clock.clone(), stop.clone());
    chores.spawn(critical_task::watch("the flushing of full segments", flushing));
    for dir in hosting.dirs.dirs() {
        let probing = probing::run(hosting.clone(), dir.clone(), config.clone(), stop.clone());
        chores.spawn(critical_task::watch("the probing of a log dir", probing));
    }
    let published = services.metadata.published.clone();
    let verifying = verifying::run(hosting.clone(), published.clone(), config(), stop.clone());
    chores.spawn(verifying);
    let cleaning = cleaning::run(
        hosting.clone(),
        cleaning::CurrentMetadata {
            quorum: services.controller.quorum.clone(),
            published,
        },
        config,
        services.process.clock.clone(),
        stop.clone(),
    );
    chores.spawn(critical_task::watch("compaction", cleaning));
}

/// The task that sends transaction markers to partitions on this and other brokers.
fn markers(services: &Arc<Services>) -> Markers {
    Markers {
        node_id: services.metadata.node_id,
        transactions: services.coordinators.transactions.clone(),
        published: services.metadata.published.clone(),
        config: Box::new(services.metadata.config_source()),
        here: services.coordinators.markers.clone(),
    }
}

/// The task that ends hanging transactions, before it is started.
pub fn hanging(services: &Services) -> Hanging {
    Hanging {
        replicas: services.partitions.replicas.clone(),
        published: services.metadata.published.clone(),
        groups: services.coordinators.groups.clone(),
        transactions: services.coordinators.transactions.clone(),
        clock: services.process.clock.clone(),
    }
}

/// Reports the cordoned log dirs to the controller, now and after each change of the configuration.
async fn tell_cordoned(services: Arc<Services>, lifecycle: Arc<Lifecycle>, mut stop: watch::Receiver<bool>) {
    let mut live = services.metadata.live.subscribe();
    loop {
        lifecycle.directories_cordoned(services.partitions.hosting.dirs.cordoned_ids());
        tokio::select! {
            changed = live.changed() => if changed.is_err() { return },
            _ = stop.wait_for(|stopping| *stopping) => return,
        }
    }
}
