//! Applies the metadata log to this broker: from its start on, and to its partitions once their logs are open.
//!
//! Opening the logs may take long after a crash. Meanwhile the broker is already registered with the controller, and a controller in the same process
//! serves the other brokers.

use crate::broker::Failure;
use crate::broker::changes::Changed;
use crate::fetcher::Fetchers;
use crate::quorum::observer::Observer;
use crate::services::Services;
use ottla_base::critical_task;
use ottla_base::system;
use ottla_decisions::metadata::Image;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tracing::warn;

/// Interval of progress messages while the logs are opened.
const PROGRESS: Duration = Duration::from_secs(10);

/// The task that follows the metadata log.
pub struct Observing {
    task: JoinHandle<()>,
    hosting: oneshot::Receiver<Result<(), Failure>>,
}

impl Observing {
    /// `image`: the state of the cluster when the logs are opened. It decides which partition folders belong to this broker.
    pub fn start(observer: Observer, services: Arc<Services>, fetchers: Arc<Fetchers>, image: Arc<Image>) -> Observing {
        let (told, hosting) = oneshot::channel();
        let listener = Arc::new(Changed::new(services.clone(), fetchers));
        let following = observe(observer, services, listener, image, told);
        let task = critical_task::spawn("following the metadata", following);
        Observing { task, hosting }
    }

    /// Resolves once the logs are open and each partition has its role.
    pub async fn hosts(&mut self) -> Result<(), Failure> {
        let ended = || Err("the metadata log ended before the logs were open".into());
        (&mut self.hosting).await.unwrap_or_else(|_| ended())
    }

    pub fn stop(self) {
        self.task.abort();
    }
}

async fn observe(
    mut observer: Observer,
    services: Arc<Services>,
    listener: Arc<Changed>,
    image: Arc<Image>,
    told: oneshot::Sender<Result<(), Failure>>,
) {
    let published = services.metadata.published.clone();
    let (mut opened, opening) = (Ok(()), open_logs(&services, &image));
    let opening = async { opened = opening.await };
    let goes_on = observer.run_until(listener.clone(), &published, opening).await;
    if opened.is_err() {
        // The receiver is gone if the node was told to stop.
        let _ = told.send(opened);
        return;
    }
    if !goes_on {
        return;
    }
    let told = async {
        let _ = told.send(Ok(()));
        std::future::pending().await
    };
    listener.host();
    observer.run_until(listener, &published, told).await;
}

/// Opens all existing logs of this broker, and logs the progress.
async fn open_logs(services: &Arc<Services>, image: &Arc<Image>) -> Result<(), Failure> {
    if !services.metadata.config().roles.broker {
        return Ok(());
    }
    let (loading, image) = (services.clone(), image.clone());
    let load = move || {
        let (config, now) = (loading.metadata.config(), loading.process.clock.now());
        loading.partitions.hosting.load(&image, &config, now)
    };
    let mut loaded = system::spawn_blocking(load);
    loop {
        if let Ok(ended) = timeout(PROGRESS, &mut loaded).await {
            let failed = |error| format!("the logs could not be opened: {error}");
            ended.map_err(failed)?;
            let dirs = services.partitions.hosting.dirs.dirs();
            return if dirs.iter().any(|dir| dir.is_online()) {
                Ok(())
            } else {
                Err("all log dirs are offline: nothing is left to serve".into())
            };
        }
        let (opened, found) = services.partitions.hosting.dirs.opened();
        warn!("The logs are recovered after a crash: {opened} of {found} are open.");
    }
}
