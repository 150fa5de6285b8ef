//! The task that carries out the state machine's actions on the files, in their order.
//!
//! Each access runs on a blocking thread, because the disk may stall. Flushes, snapshots and retention run in the
//! background.

use crate::logging::STATE;
use crate::quorum::active_controller::Term;
use crate::quorum::leader::Leader;
use crate::quorum::metadata_store::MetadataStore;
use crate::quorum::replica::Shared;
use crate::quorum::store_error::StoreError;
use ottla_config::voters::Address;
use ottla_decisions::raft::replica::{Event, Leadership, Response, Unfilled, Write};
use ottla_system as system;
use ottla_system::{Instant, JoinHandle};
use ottla_types::{Offset, Timestamp};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout_at};

/// How often old snapshots are searched and deleted.
const CLEAN_INTERVAL: Duration = Duration::from_secs(60);
/// How often a cleaning that is due looks whether the previous job has ended.
const UPKEEP_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Pause before a write is repeated that lacked space or a file descriptor.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(100);
/// A node that has no file descriptor for this long ends, because it would be given partitions and not know it.
const MAX_WAIT_FOR_FILES: Duration = Duration::from_secs(5);
/// Limits for `join_appends`.
const MAX_JOINED_ACTIONS: usize = 64;
const MAX_JOINED_BYTES: usize = 1 << 20;

/// An action of the state machine that must keep its place among the writes.
pub(super) enum OrderedAction {
    Write(Write),
    Flush,
    /// Read the bytes of a response, and send it.
    Fill(Box<Unfilled>, oneshot::Sender<Response>),
    Commit(Offset),
    Announce(Leadership),
    Stop,
}

/// State of the task.
pub(super) struct RaftWriter {
    shared: Arc<Shared>,
    /// Set while the controller of this node is the active one.
    term: Option<Term>,
    flushing: Option<JoinHandle<()>>,
    /// The job that writes a snapshot or removes old ones.
    upkeep: Option<JoinHandle<()>>,
    next_clean: Instant,
}

impl RaftWriter {
    pub fn new(shared: Arc<Shared>) -> RaftWriter {
        RaftWriter {
            shared,
            term: None,
            flushing: None,
            upkeep: None,
            next_clean: Instant::now() + CLEAN_INTERVAL,
        }
    }

    /// Runs until the state machine has stopped, or the files fail.
    pub async fn run(mut self, mut ordered_actions: mpsc::UnboundedReceiver<OrderedAction>) -> Result<(), StoreError> {
        if self.shared.core.lock().replica.voters().iter().len() > 1 {
            self.access(|store, _| store.flush_folder()).await?;
        }
        let mut queued = Vec::new();
        'running: loop {
            // A cleaning that is due stays so while a snapshot is being written. Appends must not wait for that job.
            let wake_at = match self.upkeep {
                Some(_) => self.next_clean.max(Instant::now() + UPKEEP_CHECK_INTERVAL),
                None => self.next_clean,
            };
            let received = timeout_at(wake_at, ordered_actions.recv_many(&mut queued, MAX_JOINED_ACTIONS)).await;
            if received == Ok(0) {
                break;
            }
            for ordered in join_appends(queued.drain(..)) {
                if let OrderedAction::Stop = ordered {
                    break 'running;
                }
                self.carry_out(ordered).await?;
            }
            self.keep_up();
        }
        self.term = None;
        finish(&mut self.flushing).await;
        finish(&mut self.upkeep).await;
        Ok(())
    }

    async fn carry_out(&mut self, ordered: OrderedAction) -> Result<(), StoreError> {
        match ordered {
            OrderedAction::Write(write) => self.write(write).await?,
            OrderedAction::Flush => self.flush(),
            OrderedAction::Fill(unfilled, requester) => {
                let source = unfilled.source;
                match self.access(move |store, _| store.bytes(source)).await {
                    // The connection may be closed by now.
                    Ok(bytes) => drop(requester.send(unfilled.fill(bytes))),
                    // The follower's connection is closed, and it asks again.
                    Err(error) => tracing::error!("A follower cannot be served: {error}"),
                }
            }
            OrderedAction::Commit(end) => self.commit(end).await?,
            OrderedAction::Announce(leadership) => self.announce(leadership).await?,
            OrderedAction::Stop => {}
        }
        Ok(())
    }

    async fn write(&mut self, write: Write) -> Result<(), StoreError> {
        if let Write::InstallSnapshot(..) = write {
            // A running job could otherwise write or delete snapshots while this one replaces them all.
            finish(&mut self.upkeep).await;
        }
        let write = Arc::new(write);
        let first = write.clone();
        match self.access(move |store, now| store.write(&first, now)).await {
            Err(error) if error.is_shortage => {
                tracing::warn!("The metadata log cannot be written, retrying: {error}");
                self.repeat(write).await
            }
            written => written,
        }
    }

    /// Repeats a write until the shortage is over or the node stops. Later actions wait, as they do for a slow disk.
    async fn repeat(&self, write: Arc<Write>) -> Result<(), StoreError> {
        let began = Instant::now();
        loop {
            let write = write.clone();
            let written = self.access(move |store, now| store.write_again(&write, now)).await;
            if !written.as_ref().is_err_and(|error| error.is_shortage) || self.shared.core.lock().is_leaving {
                return written;
            }
            if began.elapsed() > MAX_WAIT_FOR_FILES && !self.access(|store, _| Ok(store.can_open_files())).await? {
                return written;
            }
            sleep(SHORTAGE_PAUSE).await;
        }
    }

    /// Starts a flush of everything that was written. Later actions do not wait for it.
    fn flush(&mut self) {
        let shared = self.shared.clone();
        let end = self.shared.store.end_offset();
        if shared.store.flushed_end() >= end {
            return shared.step(Event::Flushed);
        }
        self.flushing = Some(system::spawn_blocking(move || {
            let began = shared.now();
            match shared.store.flush(end, began.date) {
                Ok(()) => {
                    let took = shared.clock.uptime() - began.uptime;
                    shared.flush_ms.store(took, Ordering::Relaxed);
                    shared.step(Event::Flushed);
                }
                Err(error) => shared.fail(error),
            }
        }));
    }

    async fn commit(&mut self, end: Offset) -> Result<(), StoreError> {
        self.access(move |store, _| store.commit(end)).await?;
        self.shared.committed.send_replace(end);
        self.term.iter().for_each(|term| term.committed(end));
        Ok(())
    }

    /// Ends this node's controller or starts it, and tells the rest of the node who leads.
    async fn announce(&mut self, leadership: Leadership) -> Result<(), StoreError> {
        let shared = self.shared.clone();
        let (Leadership::Unknown(epoch) | Leadership::Remote(epoch, _) | Leadership::Local(epoch)) = leadership;
        if self.term.take().is_some() {
            shared.set_leader(epoch, None);
            shared.controller_slot.vacate().await;
        }
        let leader = match leadership {
            Leadership::Unknown(_) => None,
            Leadership::Remote(epoch, known) => {
                let id = known.id;
                known.address.map(|address| Leader { id, epoch, address })
            }
            Leadership::Local(epoch) => {
                self.term = Some(Term::begin(&shared, epoch).await?);
                shared.as_leader(&shared.core.lock().replica, epoch)
            }
        };
        if let Some(Leader { id, epoch, address }) = &leader {
            let Address { host, port } = address;
            // The address of a single node's own controller is only a placeholder, at which nothing listens.
            let address = self.term.is_none().then(|| format!("{host}:{port}"));
            tracing::info!(target: STATE, controller = id, epoch, address, "Controller elected");
        }
        shared.set_leader(epoch, leader);
        Ok(())
    }

    /// Runs `act` on a blocking thread, and waits for it.
    async fn access<T: Send + 'static>(
        &self,
        act: impl FnOnce(&MetadataStore, Timestamp) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let shared = self.shared.clone();
        let act = move || act(&shared.store, shared.clock.now());
        let done = system::spawn_blocking(act).await;
        done.unwrap_or_else(|error| Err(StoreError::new("a task of the metadata log was aborted", error)))
    }

    /// Writes snapshots and removes old ones in the background, one job at a time.
    fn keep_up(&mut self) {
        self.upkeep.take_if(|upkeep| upkeep.is_finished());
        let shared = self.shared.clone();
        let cleans = Instant::now() >= self.next_clean;
        if self.upkeep.is_some() || !(cleans || shared.store.snapshot_is_due(shared.clock.now())) {
            return;
        }
        if cleans {
            self.next_clean = Instant::now() + CLEAN_INTERVAL;
        }
        self.upkeep = Some(system::spawn_blocking(move || {
            shared.store.allocate_headroom();
            // Without the snapshot, the next start takes longer and the log uses more space. Nothing else depends on
            // it.
            match shared.store.snapshot_if_due(shared.clock.now()) {
                Ok(Some(snapshot)) => shared.step(Event::SnapshotWritten(snapshot)),
                Ok(None) => {}
                Err(error) => tracing::warn!("No snapshot of the metadata could be taken: {error}"),
            }
            match cleans.then(|| shared.store.clean(shared.clock.now())) {
                Some(Ok(Some(start))) => shared.step(Event::LogStartMoved(start)),
                Some(Err(error)) => tracing::warn!("Old metadata could not be removed: {error}"),
                Some(Ok(None)) | None => {}
            }
        }));
    }
}

/// Turns each run of appends and commits into one append and one commit. A broker fetches without waiting for its disk,
/// so on a slow one it would otherwise fall ever further behind.
fn join_appends(queued: impl Iterator<Item = OrderedAction>) -> Vec<OrderedAction> {
    use OrderedAction::{Commit, Write as Change};
    let mut joined = Vec::new();
    for action in queued {
        match (&mut joined[..], action) {
            ([.., Commit(end)], Commit(later)) => *end = later,
            (
                [.., Change(Write::Append(batches))] | [.., Change(Write::Append(batches)), Commit(_)],
                Change(Write::Append(more)),
            ) if batches.len() + more.len() <= MAX_JOINED_BYTES => *batches = [&batches[..], &more].concat().into(),
            (_, action) => joined.push(action),
        }
    }
    joined
}

/// Waits until a job has ended, if one is running. It has logged its errors itself.
async fn finish(job: &mut Option<JoinHandle<()>>) {
    if let Some(job) = job.take() {
        let _ = job.await;
    }
}
