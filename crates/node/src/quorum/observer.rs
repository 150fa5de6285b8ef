//! Follows the metadata log and keeps this broker's image of the cluster.
//!
//! The listener handles changes before the new image is published. So a partition accepts writes before clients can
//! learn that this broker leads it.

use crate::quorum::metadata_log::{MetadataLog, MetadataRead};
use arc_swap::{ArcSwap, ArcSwapOption};
use ottla_decisions::metadata::{Changes, Image, Replay};
use ottla_system as system;
use ottla_system::Instant;
use ottla_system::pauses::maybe_pause;
use ottla_types::{NodeId, Offset};
use std::io;
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Handles changes of the cluster metadata. It may block on the disk if topics or partitions have changed.
pub trait ImageListener: Send + Sync {
    /// Called with the new image and its differences from the previous one. Calls never overlap, and the image is
    /// published only after the call returns.
    fn on_change(&self, image: &Arc<Image>, changes: &Changes);
}

/// The current image of the cluster metadata.
pub struct Published {
    /// The image that requests see. The listener has handled all of its changes.
    image: ArcSwap<Image>,
    newest: ArcSwap<Image>,
    /// Since when the listener handles `newest`; `None` once it is published.
    handled_since: ArcSwapOption<Instant>,
    /// The offset of `image`; -1 before the first one.
    applied: watch::Sender<Offset>,
}

impl Default for Published {
    fn default() -> Published {
        Published {
            image: ArcSwap::default(),
            newest: ArcSwap::default(),
            handled_since: ArcSwapOption::empty(),
            applied: watch::Sender::new(-1),
        }
    }
}

impl Published {
    /// The published image. This takes no lock, and the image never changes, so it can be kept for a whole request.
    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    /// The newest image. It may not be published yet, because the listener is still handling its changes.
    pub(crate) fn newest(&self) -> Arc<Image> {
        self.newest.load_full()
    }

    /// For how long the newest image has been waiting to be published.
    pub(crate) fn delay(&self) -> Duration {
        self.handled_since
            .load()
            .as_deref()
            .map_or(Duration::ZERO, Instant::elapsed)
    }

    /// The last offset that the published image includes.
    pub(crate) fn applied(&self) -> Offset {
        *self.applied.borrow()
    }

    /// Waits until the image includes this offset. The wait does not end if the log closes, so a caller that must not
    /// wait forever has to watch for that itself.
    pub async fn wait_for(&self, offset: Offset) -> bool {
        let mut applied = self.applied.subscribe();
        applied.wait_for(|applied| *applied >= offset).await.is_ok()
    }

    /// Waits for an image in which `found` finds something, and returns that. Like `wait_for`, this goes on waiting if
    /// the log closes.
    pub async fn wait_until<T>(&self, found: impl Fn(&Image) -> Option<T>) -> Option<T> {
        let mut applied = self.applied.subscribe();
        loop {
            applied.borrow_and_update();
            if let Some(result) = found(&self.image()) {
                return Some(result);
            }
            applied.changed().await.ok()?;
        }
    }

    /// Runs a request to a broker, and fails it if that broker is fenced. One that hangs is replaced long before the
    /// request times out.
    pub(crate) async fn unless_fenced<T>(
        &self,
        broker: NodeId,
        request: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        let is_fenced = |image: &Image| image.broker(broker).is_none_or(|known| known.fenced).then_some(());
        tokio::select! {
            biased;
            _ = self.wait_until(is_fenced) => Err(io::Error::other("it was fenced")),
            answer = request => answer,
        }
    }

    /// The image is stored before its offset is announced, so that a task that was woken finds it.
    pub(crate) fn publish(&self, image: Arc<Image>) {
        let offset = image.offset;
        maybe_pause();
        self.image.store(image);
        self.handled_since.store(None);
        maybe_pause();
        self.applied.send_replace(offset);
    }
}

/// Reads the metadata log and publishes new images.
pub struct Observer {
    log: Arc<dyn MetadataLog>,
    replay: Replay,
}

impl Observer {
    /// An observer with an empty image, which will read the log from its beginning or from a snapshot.
    pub fn new(log: Arc<dyn MetadataLog>) -> Observer {
        let replay = Replay::new(Image::default());
        Observer { log, replay }
    }

    /// Applies everything that was committed when this node first heard from the quorum leader. `None` if the log
    /// closes before.
    pub(crate) async fn catch_up(&mut self) -> Option<Arc<Image>> {
        let mut commits = self.log.commit_watch();
        let mut end = self.log.first_end();
        let target = end.wait_for(Option::is_some).await.ok().and_then(|end| *end)?;
        loop {
            commits.borrow_and_update();
            while self.take_in().is_some() {}
            let image = self.replay.publish().0;
            // The first leader of a new cluster reports its high watermark before it has written the first records.
            if image.offset + 1 >= target && image.metadata_version().is_some() {
                return Some(image);
            }
            commits.changed().await.ok()?;
        }
    }

    /// Follows the log until it closes.
    pub async fn run(mut self, listener: Arc<dyn ImageListener>, published: Arc<Published>) {
        self.run_until(listener, &published, std::future::pending()).await;
    }

    /// Follows the log until `over` completes. Returns `false` if the log has closed. The first call of the listener
    /// contains the whole cluster as changes.
    pub(crate) async fn run_until(
        &mut self,
        listener: Arc<dyn ImageListener>,
        published: &Published,
        over: impl Future<Output = ()>,
    ) -> bool {
        let mut commits = self.log.commit_watch();
        let mut over = pin!(over);
        let image = self.replay.publish().0;
        let changes = Changes::between(&Image::default(), &image);
        act(&listener, published, image, changes).await;
        loop {
            commits.borrow_and_update();
            while let Some((image, changes)) = self.take_in() {
                act(&listener, published, image, changes).await;
            }
            tokio::select! {
                () = &mut over => return true,
                changed = commits.changed() => if changed.is_err() { return false },
            }
        }
    }

    /// Applies the records that are available now; `None` if there are none.
    fn take_in(&mut self) -> Option<(Arc<Image>, Changes)> {
        let known = self.replay.image().offset;
        match self.log.read(known + 1) {
            MetadataRead::Batches(batches) if batches.is_empty() => None,
            MetadataRead::Batches(batches) => {
                for batch in batches {
                    for (offset, record) in (batch.base_offset..).zip(&batch.records) {
                        if offset > known {
                            // The store of the log has already reported this error.
                            let _ = self.replay.follow(offset, batch.epoch, record);
                        }
                    }
                    self.replay.passed(batch.last_offset, batch.epoch);
                }
                self.replay.share_topics(&self.log.image());
                Some(self.replay.publish())
            }
            MetadataRead::Snapshot(image) => {
                let changes = Changes::between(self.replay.image(), &image);
                self.replay = Replay::new((*image).clone());
                Some((image, changes))
            }
        }
    }
}

/// Lets the listener handle the changes, and then publishes the image. Changes of partitions are handled on a blocking
/// thread, because they may delete or open logs.
async fn act(listener: &Arc<dyn ImageListener>, published: &Published, image: Arc<Image>, changes: Changes) {
    published.newest.store(image.clone());
    published.handled_since.store(Some(Arc::new(Instant::now())));
    let touches_disk = !changes.partitions.is_empty() || !changes.topics_deleted.is_empty();
    if touches_disk {
        let listener = listener.clone();
        let seen = image.clone();
        let acted = system::spawn_blocking(move || listener.on_change(&seen, &changes)).await;
        if let Err(error) = acted
            && let Ok(panic) = error.try_into_panic()
        {
            // After a panic in the listener, this node could serve wrong metadata, so the panic is passed on.
            resume_unwind(panic);
        }
    } else if !changes.is_empty() {
        listener.on_change(&image, &changes);
    }
    published.publish(image);
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_messages::topic_record::TopicRecord;
    use ottla_types::Uuid;

    struct Looks(Arc<Published>);

    impl ImageListener for Looks {
        fn on_change(&self, image: &Arc<Image>, _: &Changes) {
            assert!(Arc::ptr_eq(&self.0.newest(), image));
            assert_eq!(self.0.image().topic_id("t"), None);
        }
    }

    #[tokio::test]
    async fn a_new_metadata_image_is_published_only_after_the_listener_has_handled_it() {
        let mut replay = Replay::new(Image::default());
        let record = TopicRecord {
            name: "t".into(),
            topic_id: Uuid::ONE,
        };
        replay.apply(0, 1, &record.into()).unwrap();
        let (image, changes) = replay.publish();
        assert!(!changes.is_empty());
        let published = Arc::new(Published::default());
        let listener: Arc<dyn ImageListener> = Arc::new(Looks(published.clone()));
        act(&listener, &published, image, changes).await;
        assert_eq!(published.image().topic_id("t"), Some(Uuid::ONE));
    }
}
