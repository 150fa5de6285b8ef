//! Reset, snapshots and fixtures. Each stops the nodes, replaces or copies their log dirs, and starts them again.
//!
//! A snapshot is a directory with a copy of each log dir, named `NODE-NUMBER`, and the file `fixture.properties`. A
//! fixture is a snapshot in a directory of the user. The files are real copies, because nodes change them in place.

use crate::builder::parse_topic;
use crate::error::Error;
use crate::nodes::clock::last_millisecond;
use crate::nodes::{NodeState, Nodes, STOP_TIMEOUT};
use ottla_config::properties;
use ottla_decisions::metadata::{Image, Partition};
use ottla_format::folders;
use ottla_messages::create_topics_request::CreatableTopic;
use ottla_messages::elect_leaders_request::ElectLeadersRequest;
use ottla_system as system;
use ottla_system::Scratch;
use ottla_types::clock::{ClockAdvances, milliseconds};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};
use tokio::time::timeout;

const DESCRIPTION: &str = "fixture.properties";
const MAX_SNAPSHOTS: usize = 100;

/// The snapshots by name. Each is deleted with its last user.
pub type Snapshots = BTreeMap<String, Arc<Scratch>>;

/// A snapshot that is about to be loaded.
struct Description {
    path: PathBuf,
    /// When it was taken.
    time: SystemTime,
    /// With these, no time has passed since then, so that the records of an old fixture do not expire.
    advances: ClockAdvances,
}

impl Nodes {
    /// Returns to the state of a first start: empty or from the fixture, and with the initial topics.
    pub async fn reset(&self) -> Result<(), Error> {
        self.replace_data(self.fixture.as_deref(), &self.topics).await
    }

    pub async fn restore(&self, name: &str) -> Result<(), Error> {
        self.replace_data(Some(self.snapshot(name)?.path()), &[]).await
    }

    async fn replace_data(&self, snapshot: Option<&Path>, topics: &[String]) -> Result<(), Error> {
        let _changing = self.change().await?;
        self.check_is_whole_cluster().await?;
        let description = snapshot.map(|snapshot| self.read_description(snapshot)).transpose()?;
        self.kill_and_wait().await;
        self.update_proxies(None);
        self.faults.iter().for_each(|faults| faults.clear());
        self.resets.iter().for_each(|resets| resets.note_reset());
        self.load(description).await?;
        self.start_all(topics).await?;
        if snapshot.is_some() {
            self.settle().await;
            self.remove_members().await;
        }
        Ok(())
    }

    /// Fills the log dirs before the first start.
    pub(super) async fn load_first(&self, fixture: &Path) -> Result<(), Error> {
        let description = self.read_description(fixture)?;
        let is_used = |dir: &Path| fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some());
        if let Some((dir, _)) = self.log_dirs().iter().find(|(dir, _)| is_used(dir)) {
            return Err(unusable(
                fixture,
                format!("it would replace the data in {}", dir.display()),
            ));
        }
        self.load(Some(description)).await
    }

    async fn load(&self, snapshot: Option<Description>) -> Result<(), Error> {
        *self.advances.lock() = snapshot.as_ref().map(|it| it.advances.clone()).unwrap_or_default();
        let dirs = self.log_dirs();
        let snapshot = snapshot.map(|it| (it.path, Some(it.time)));
        let load = move || {
            dirs.iter().try_for_each(|(dir, name)| {
                fs::create_dir_all(dir)?;
                folders::erase(dir)?;
                snapshot
                    .iter()
                    .try_for_each(|(snapshot, time)| copy(&snapshot.join(name), dir, *time))
            })
        };
        blocking(load)
            .await
            .map_err(Error::io("the log directories cannot be replaced"))
    }

    pub async fn take_snapshot(&self, name: &str) -> Result<(), Error> {
        let _changing = self.change().await?;
        self.check_is_whole_cluster().await?;
        if let Some(node) = self
            .statuses()
            .iter()
            .find(|node| node.state != NodeState::Running || node.is_isolated)
        {
            return Err(Error::Conflict(format!(
                "{} is dead, paused or isolated. A snapshot needs all nodes",
                node.name
            )));
        }
        if self.snapshot_names().len() >= MAX_SNAPSHOTS && self.snapshot(name).is_err() {
            return Err(Error::Conflict(format!(
                "There are {MAX_SNAPSHOTS} snapshots already. Delete one"
            )));
        }
        let snapshot = Arc::new(Scratch::make().map_err(Error::io("cannot create the snapshot directory"))?);
        self.stop_all(STOP_TIMEOUT).await;
        let dirs = self.log_dirs();
        let path = snapshot.path().to_owned();
        let description = self.description().await;
        let copied = blocking(move || {
            dirs.iter()
                .try_for_each(|(dir, name)| copy(dir, &path.join(name), None))?;
            // Many repositories ignore `*.log`, and would commit a fixture without its records.
            fs::write(path.join(".gitignore"), "!*\n")?;
            fs::write(path.join(DESCRIPTION), description)
        });
        let copied = copied.await.map_err(Error::io("the log directories cannot be copied"));
        if copied.is_ok() {
            self.snapshots.lock().insert(name.to_owned(), snapshot);
        }
        self.start_all(&[]).await?;
        self.settle().await;
        copied
    }

    /// Saves a snapshot as a fixture. It never overwrites anything.
    pub async fn save_snapshot(&self, name: &str, fixture: PathBuf) -> Result<(), Error> {
        let snapshot = self.snapshot(name)?;
        if fs::read_dir(&fixture).is_ok_and(|mut entries| entries.next().is_some()) {
            return Err(unusable(&fixture, "the directory is not empty"));
        }
        let to = fixture.clone();
        blocking(move || copy(snapshot.path(), &to, None))
            .await
            .map_err(|error| unusable(&fixture, error))
    }

    pub fn delete_snapshot(&self, name: &str) -> Result<(), Error> {
        let _deleted = self.snapshot(name)?;
        self.snapshots.lock().remove(name);
        Ok(())
    }

    pub fn snapshot_names(&self) -> Vec<String> {
        self.snapshots.lock().keys().cloned().collect()
    }

    fn snapshot(&self, name: &str) -> Result<Arc<Scratch>, Error> {
        let found = self.snapshots.lock().get(name).cloned();
        found.ok_or_else(|| Error::NotFound(format!("There is no snapshot {name}")))
    }

    /// Waits until all replicas are in sync again, and lets the preferred ones lead. If a partition does not recover,
    /// the others can still be used.
    pub(super) async fn settle(&self) {
        let all = |is_settled: fn(&Partition) -> bool| {
            move |image: &Image| {
                image
                    .topics()
                    .flat_map(|topic| topic.partitions())
                    .all(|partition| is_settled(partition))
            }
        };
        let settling = async {
            self.until_all(
                "replicas",
                all(|it| it.has_leader() && it.isr.len() == it.replicas.len()),
            )
            .await?;
            self.ask_controller(ElectLeadersRequest {
                topic_partitions: None,
                ..Default::default()
            })
            .await;
            self.until_all("leaders", all(|it| it.leader == it.preferred_leader()))
                .await
        };
        let _ = timeout(STOP_TIMEOUT, settling).await;
    }

    /// The members in a snapshot are gone, and new ones would have to wait for their session timeouts.
    pub(super) async fn remove_members(&self) {
        for broker in self.broker_ids() {
            let _ = timeout(
                STOP_TIMEOUT,
                self.run(broker, |node| node.advance_sessions(i32::MAX.into())),
            )
            .await;
        }
    }

    /// A topic of the fixture cannot get another number of partitions.
    pub(super) async fn check_topics(&self, fixture: &Path) -> Result<(), Error> {
        let Ok((_, image)) = self.image().await else {
            return Ok(());
        };
        for topic in &self.topics {
            let CreatableTopic {
                name,
                num_partitions: wanted,
                ..
            } = parse_topic(topic)?;
            let count = image
                .topic(&name)
                .map_or(wanted, |topic| topic.partitions().len() as i32);
            if wanted > 0 && count != wanted {
                return Err(unusable(
                    fixture,
                    format!("its topic {name} has {count} partitions, not {wanted}"),
                ));
            }
        }
        Ok(())
    }

    /// The data of one node must not be replaced while others rely on it.
    pub(super) async fn check_is_whole_cluster(&self) -> Result<(), Error> {
        let [only] = &self.members[..] else { return Ok(()) };
        let config = only.config();
        let image = self.image().await.ok();
        let has_others = image.is_some_and(|(_, image)| image.brokers().count() > 1 || image.controllers().count() > 1);
        if has_others || !(config.roles.broker && config.roles.controller) || config.quorum_addresses().len() > 1 {
            return Err(Error::Conflict(
                "This node is part of a larger cluster. Use a single node, or `ottla cluster`".into(),
            ));
        }
        Ok(())
    }

    /// The log dirs of all nodes, each with the name of its copy.
    fn log_dirs(&self) -> Vec<(PathBuf, String)> {
        let mut all = Vec::new();
        for member in &self.members {
            let config = member.config();
            let id = member.id;
            let others = config.log_dirs().iter().filter(|dir| *dir != config.metadata_log_dir());
            let dirs = [config.metadata_log_dir()]
                .into_iter()
                .chain(others.map(String::as_str));
            all.extend(
                dirs.enumerate()
                    .map(|(number, dir)| (dir.into(), format!("{id}-{number}"))),
            );
        }
        all
    }

    fn names_of_log_dirs(&self) -> String {
        Vec::from_iter(self.log_dirs().into_iter().map(|(_, name)| name)).join(",")
    }

    async fn description(&self) -> String {
        let time = last_millisecond().await;
        let dirs = self.names_of_log_dirs();
        let advances = Vec::from_iter(self.advances.lock().iter().map(|(at, by_ms)| format!("{at}/{by_ms}"))).join(",");
        let start = match (self.brokers().len(), self.members.len() - self.brokers().len()) {
            (_, 0) => "ottla".to_owned(),
            (brokers, controllers) => format!("ottla cluster --brokers {brokers} --controllers {controllers}"),
        };
        format!("start={start}\nlog.dirs={dirs}\ntime={time}\nadvances={advances}\n")
    }

    /// Also checks that the snapshot fits these nodes.
    fn read_description(&self, snapshot: &Path) -> Result<Description, Error> {
        let file = snapshot.join(DESCRIPTION);
        let unreadable = |error| unusable(snapshot, format!("cannot read {}: {error}", file.display()));
        let text = fs::read_to_string(&file).map_err(unreadable)?;
        let description = properties::parse(&text).map_err(|error| unusable(snapshot, error))?;
        let value = |key| description.get(key).map_or("", String::as_str);
        if value("log.dirs") != self.names_of_log_dirs() {
            let reason = format!(
                "it was saved from {}, and requires the same number of brokers, controllers and log directories, and \
                 the same node ids ({})",
                match value("start") {
                    "ottla" => "a single broker".to_owned(),
                    command => format!("`{command}`"),
                },
                node_ids(value("log.dirs")),
            );
            return Err(unusable(snapshot, reason));
        }
        let read = || {
            let mut advances = ClockAdvances::default();
            for advance in value("advances").split_terminator(',') {
                let (at, by_ms) = advance.split_once('/')?;
                advances = advances.with(at.parse().ok()?, by_ms.parse().ok()?);
            }
            let time: i64 = value("time").parse().ok()?;
            Some(Description {
                path: snapshot.to_owned(),
                time: UNIX_EPOCH.checked_add(milliseconds(time))?,
                advances: advances.with(time, time.saturating_sub(system::date()).min(0)),
            })
        };
        read().ok_or_else(|| unusable(snapshot, format!("{DESCRIPTION} is damaged")))
    }
}

/// Returns the node ids in a list of names such as `1-0,1-1,100-0`.
fn node_ids(log_dirs: &str) -> String {
    Vec::from_iter(log_dirs.split(',').filter_map(|name| name.strip_suffix("-0"))).join(", ")
}

fn unusable(fixture: &Path, reason: impl ToString) -> Error {
    Error::Fixture {
        path: fixture.to_owned(),
        reason: reason.to_string(),
    }
}

async fn blocking(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
    system::spawn_blocking(work).await?
}

/// Copies the files with their times, which tell the advances that they have seen. None is after `latest`, although git
/// gives them the time of the checkout. The copies can be written to, even if the fixture cannot.
fn copy(from: &Path, to: &Path, latest: Option<SystemTime>) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let metadata = fs::metadata(entry.path())?;
        let target = to.join(entry.file_name());
        if metadata.is_dir() {
            copy(&entry.path(), &target, latest)?;
        } else {
            // A file that is read-only can only be replaced.
            let _ = fs::remove_file(&target);
            let mut copied = File::create(&target)?;
            io::copy(&mut File::open(entry.path())?, &mut copied)?;
            let modified = metadata.modified()?;
            copied.set_modified(latest.map_or(modified, |latest| latest.min(modified)))?;
        }
    }
    Ok(())
}
