//! Starts the background tasks of a broker.

use crate::broker::absolute;
use crate::chores::lifecycle::Lifecycle;
use crate::chores::{cleaning, failures, flushing, housekeeping, isr, memory, placing};
use crate::coordinator::hanging::{Hanging, OpenTransactions};
use crate::coordinator::markers::Markers;
use crate::replication::hosting::Hosting;
use crate::session::context::Handles;
use ottla_base::clock::milliseconds;
use ottla_base::critical_task;
use ottla_base::system::Tasks;
use ottla_disk::log::FailedDir;
use std::sync::Arc;
use tokio::sync::{Notify, mpsc, watch};

/// Starts all background tasks. `cut_off` is notified if a failed log dir could not be reported to any controller in time.
pub fn start(
    hosting: &Arc<Hosting>,
    handles: &Arc<Handles>,
    lifecycle: &Arc<Lifecycle>,
    stop: watch::Receiver<bool>,
    cut_off: Arc<Notify>,
    hanging: OpenTransactions,
) -> Tasks<()> {
    let mut chores = Tasks::new();
    let (failed, failures) = mpsc::channel::<FailedDir>(16);
    let config = {
        let handles = handles.clone();
        move || handles.config()
    };
    let housekeeping = housekeeping::run(
        hosting.clone(),
        config.clone(),
        handles.clock.clone(),
        failed.clone(),
        stop.clone(),
    );
    chores.spawn(critical_task::watch("what logs need now and then", housekeeping));
    let flushing = flushing::run(hosting.clone(), handles.clock.clone(), failed.clone(), stop.clone());
    chores.spawn(critical_task::watch("the flushing of full segments", flushing));
    let cleaning = cleaning::run(hosting.clone(), config, handles.clock.clone(), failed, stop.clone());
    chores.spawn(critical_task::watch("compaction", cleaning));
    let (published, channel) = (handles.published.clone(), handles.channel.clone());
    let placing = placing::run(hosting.clone(), published, channel, stop.clone());
    chores.spawn(critical_task::watch("the making of logs", placing));
    let (published, channel) = (handles.published.clone(), handles.channel.clone());
    let isr = isr::run(hosting.clone(), published, channel, stop.clone());
    chores.spawn(critical_task::watch(
        "what the controller is told of replicas in sync",
        isr,
    ));
    let markers = markers(handles).run(stop.clone());
    chores.spawn(critical_task::watch(
        "what partitions are told of transactions",
        markers,
    ));
    let hanging = hanging.end(stop.clone());
    chores.spawn(critical_task::watch("the ending of transactions that hang", hanging));
    chores.spawn(memory::run(stop.clone()));
    let cordoned = tell_cordoned(handles.clone(), lifecycle.clone(), stop);
    chores.spawn(critical_task::watch(
        "what the controller is told of log dirs",
        cordoned,
    ));
    let current = handles.config();
    let metadata = absolute(current.metadata_log_dir());
    let patience = milliseconds(current.log_dir_failure_timeout_ms());
    let (dirs, lifecycle) = (hosting.dirs.clone(), lifecycle.clone());
    let failures = failures::run(failures, dirs, metadata, lifecycle, patience, cut_off);
    chores.spawn(critical_task::watch(
        "what the controller is told of failed log dirs",
        failures,
    ));
    chores
}

/// The task that sends transaction markers to partitions on this and other brokers.
fn markers(handles: &Arc<Handles>) -> Markers {
    let configured = handles.clone();
    Markers {
        node_id: handles.node_id,
        transactions: handles.transactions.clone(),
        published: handles.published.clone(),
        config: Box::new(move || configured.config()),
        here: handles.markers.clone(),
    }
}

/// The task that ends hanging transactions, before it is started.
pub fn hanging(handles: &Handles) -> Hanging {
    Hanging {
        replicas: handles.replicas.clone(),
        published: handles.published.clone(),
        groups: handles.groups.clone(),
        transactions: handles.transactions.clone(),
        clock: handles.clock.clone(),
    }
}

/// Reports the cordoned log dirs to the controller, now and after each change of the configuration.
async fn tell_cordoned(handles: Arc<Handles>, lifecycle: Arc<Lifecycle>, mut stop: watch::Receiver<bool>) {
    let mut live = handles.live.subscribe();
    loop {
        lifecycle.directories_cordoned(handles.hosting.dirs.cordoned_ids());
        tokio::select! {
            changed = live.changed() => if changed.is_err() { return },
            _ = stop.wait_for(|stopping| *stopping) => return,
        }
    }
}
