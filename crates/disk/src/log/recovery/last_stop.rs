//! How the last process left a log dir: after a clean shutdown, after a crash that lost nothing, or after a crash that
//! may have lost records.
//!
//! Kafka assumes that every crash may have lost records, and does not elect such a replica as leader (KIP-966). But if
//! only the process died, the page cache still holds everything that it wrote, until the disk is mounted again. So a
//! broker stores its incarnation id and the current mount in `.ottla_running` before it registers. Kafka ignores that
//! file.
//!
//! A folder that was copied from a running broker and restored later must not pass for the original, because its
//! records are old. So the file also holds the inode and the change time of the lock file, which no copy shares. Tools
//! like rsync skip that file because it is equal, so the extents file is checked, too. `chown -R` also changes these
//! times, so they count only for a file without a seal (`seal.rs`).

use crate::log::integrity::extents;
use crate::log::recovery::seal;
use crate::storage::replace::{read_small, remove_if_there, replace, sync_folder};
use ottla_system as system;
use ottla_types::Uuid;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// Kafka's marker of a clean shutdown. It contains the broker epoch as JSON.
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
const KAFKAS_EPOCH: &str = "\"brokerEpoch\"";
/// A field that Kafka ignores.
const OWN_EPOCH: &str = "\"ottlaBrokerEpoch\"";
/// Its first line identifies the mount and the lock file. The second one tells a copy from the original on any mount.
/// Each further line is an incarnation id.
const RUNNING: &str = ".ottla_running";
const FINGERPRINT: &str = "files ";
pub(crate) const LOCK: &str = ".lock";

/// How many earlier incarnation ids are kept. The controller knows only one of them: a start that crashes before it
/// registers adds an id, too.
const REMEMBERED: usize = 16;

/// How the last broker process that used this log dir ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastStop {
    /// The shutdown was clean: every log was closed and needs no recovery.
    pub clean: bool,
    /// The broker epoch at a clean shutdown. The broker sends it when it registers (KIP-966).
    pub broker_epoch: Option<i64>,
    /// Incarnation ids of brokers that have certainly lost no records since they started.
    pub intact: Vec<Uuid>,
    /// The disk was not mounted again since the last start, so the files are complete even if they were not flushed.
    pub is_same_mount: bool,
    /// The files were copied from a broker that was running or had crashed, so they may be old.
    pub is_copy: bool,
    /// Whether Ottla has used this log dir before, and not only Kafka.
    pub known_here: bool,
}

/// Reads both marker files. Call it before this process changes them.
pub fn read(folder: &Path) -> io::Result<LastStop> {
    let clean = text_of(&folder.join(CLEAN_SHUTDOWN))?;
    let running = text_of(&folder.join(RUNNING))?;
    let known_here = running.is_some();
    let running = running.unwrap_or_default();
    let (origin, incarnations) = running.split_once('\n').unwrap_or_default();
    let is_same_mount = origin_of(folder).is_some_and(|own| own == origin) && !has_copied_extents(folder);
    // A clean shutdown has flushed everything, so nothing is lost then either. The ids are still needed: if the broker
    // is killed before it registers again, the controller still knows one of them.
    let is_intact = is_same_mount || clean.is_some();
    let incarnations = incarnations.lines().filter_map(Uuid::parse);
    Ok(LastStop {
        clean: clean.is_some(),
        broker_epoch: clean.as_deref().and_then(epoch),
        intact: incarnations.filter(|_| is_intact).collect(),
        is_same_mount,
        is_copy: clean.is_none() && was_restored(folder, &running),
        known_here,
    })
}

/// Identifies the mount, the extents file and the lock file of this folder. The lock file is created at the start and
/// never written to, so it loses its inode, or its seal and its change time, only if the folder was restored from a
/// copy.
fn origin_of(folder: &Path) -> Option<String> {
    let mount = system::mount_id(folder)?;
    let lock = std::fs::metadata(folder.join(LOCK)).ok();
    // The widths are fixed, because the length of the file must be the same in every run of a simulation.
    let lock = lock.map(|lock| {
        let (seconds, nanos) = if seal::is_intact(&lock) {
            (0, 0)
        } else {
            (lock.ctime(), lock.ctime_nsec())
        };
        format!("{:020}.{seconds:010}.{nanos:09}", lock.ino())
    });
    let extents = extents_inode(folder);
    Some(format!("{mount} {} {extents:020}", lock.unwrap_or_default()))
}

/// Signs of a restore, as two words. The first changes if `meta.properties` is replaced; its inode alone is not enough,
/// because a restored file often gets the one that was just freed. The second also changes if that file gets a new
/// time, or the extents file is replaced.
fn fingerprint(folder: &Path) -> [String; 2] {
    let Ok(meta) = std::fs::metadata(folder.join("meta.properties")) else {
        return Default::default();
    };
    let created = meta
        .created()
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    [
        format!("{:020}.{:020}", meta.ino(), created.unwrap_or_default().as_nanos()),
        format!(
            "{}.{:09}.{:020}",
            meta.mtime(),
            meta.mtime_nsec(),
            extents_inode(folder)
        ),
    ]
}

/// Whether the files were restored since `.ottla_running` got this content. On a new mount only replaced files count,
/// because Kubernetes changes the owner of all files when it mounts a volume.
fn was_restored(folder: &Path, running: &str) -> bool {
    let stored = running
        .lines()
        .nth(1)
        .and_then(|line| line.strip_prefix(FINGERPRINT)?.split_once(' '));
    let Some((created, changed)) = stored else { return false };
    let now = fingerprint(folder);
    let is_still_mounted = system::mount_id(folder).is_some_and(|mount| running.starts_with(&format!("{mount} ")));
    created != now[0] || (is_still_mounted && (changed != now[1] || has_copied_extents(folder)))
}

/// Like `LastStop::is_copy`, even if there is a marker of a clean shutdown.
pub fn has_restored_files(folder: &Path) -> io::Result<bool> {
    Ok(text_of(&folder.join(RUNNING))?.is_some_and(|running| was_restored(folder, &running)))
}

fn extents_inode(folder: &Path) -> u64 {
    std::fs::metadata(folder.join(extents::NAME)).map_or(0, |file| file.ino())
}

/// Whether the extents file was overwritten by a tool that preserves times. The broker's own writes set both times
/// alike.
fn has_copied_extents(folder: &Path) -> bool {
    let file = std::fs::metadata(folder.join(extents::NAME));
    file.is_ok_and(|file| {
        !seal::is_intact(&file) && (file.mtime(), file.mtime_nsec()) != (file.ctime(), file.ctime_nsec())
    })
}

/// Removes the marker of a clean shutdown, and flushes the removal. If the marker came back after a power failure, the
/// next start would trust files that it has to check.
pub fn forget_clean(folder: &Path) -> io::Result<()> {
    remove_if_there(&folder.join(CLEAN_SHUTDOWN))?;
    sync_folder(folder)
}

/// Kafka does not know which replicas have lost records, and would let them lead. So with `has_losses` the broker epoch
/// is hidden from it, and it registers as after a crash.
pub fn write_clean(folder: &Path, broker_epoch: i64, has_losses: bool) -> io::Result<()> {
    let epoch = if has_losses {
        format!("{KAFKAS_EPOCH}:-1,{OWN_EPOCH}:{broker_epoch}")
    } else {
        format!("{KAFKAS_EPOCH}:{broker_epoch}")
    };
    let text = format!("{{\"version\":0,{epoch}}}");
    replace(&folder.join(CLEAN_SHUTDOWN), text.as_bytes(), true)
}

/// Stores the incarnation id. The file is not flushed, because it is ignored anyway once the disk is mounted again.
pub fn write_running(folder: &Path, intact: &[Uuid], incarnation: Uuid) -> io::Result<()> {
    let files = format!("{FINGERPRINT}{}", fingerprint(folder).join(" "));
    let Some(origin) = origin_of(folder) else {
        return replace(&folder.join(RUNNING), format!("\n{files}\n").as_bytes(), false);
    };
    let before = &intact[intact.len().saturating_sub(REMEMBERED)..];
    let incarnations = before.iter().chain([&incarnation]).map(|id| format!("{id}\n"));
    let text = format!("{origin}\n{files}\n{}", incarnations.collect::<String>());
    replace(&folder.join(RUNNING), text.as_bytes(), false)
}

/// Makes the next start assume that records were lost: after a restore, or after a disk error, which the page cache may
/// hide.
pub fn forget_running(folder: &Path) {
    // An empty file still shows that Ottla has used this folder. If it cannot even be removed, the disk must be mounted
    // again before it can be used, and the next start notices the new mount.
    let path = folder.join(RUNNING);
    let emptied = std::fs::File::options().write(true).truncate(true).open(&path);
    if emptied.is_err() {
        let _ = remove_if_there(&path);
    }
}

/// Content of a marker file. An unreadable one counts as empty, because its existence alone already says something.
fn text_of(path: &Path) -> io::Result<Option<String>> {
    let bytes = match read_small(path, 4096) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Some(Vec::new()),
        other => other?,
    };
    Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

fn epoch(text: &str) -> Option<i64> {
    let (_, rest) = text.split_once(OWN_EPOCH).or(text.split_once(KAFKAS_EPOCH))?;
    rest.trim_start_matches([':', ' '])
        .split(['}', ',', ' '])
        .next()?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    fn clean(broker_epoch: Option<i64>) -> LastStop {
        LastStop {
            clean: true,
            broker_epoch,
            ..LastStop::default()
        }
    }

    #[test]
    fn the_clean_shutdown_file_contains_the_broker_epoch() {
        let folder = TempDir::new().unwrap();
        let (folder, marker) = (folder.path(), folder.path().join(CLEAN_SHUTDOWN));
        assert_eq!(read(folder).unwrap(), LastStop::default());
        for (text, epoch) in [("{\"version\":0,\"brokerEpoch\":20}", Some(20)), ("", None)] {
            std::fs::write(&marker, text).unwrap();
            assert_eq!(read(folder).unwrap(), clean(epoch));
        }
        forget_clean(folder).unwrap();
        assert!(!read(folder).unwrap().clean);
        write_clean(folder, -1, false).unwrap();
        assert_eq!(std::fs::read(&marker).unwrap(), b"{\"version\":0,\"brokerEpoch\":-1}");
        assert_eq!(read(folder).unwrap(), clean(Some(-1)));
        write_clean(folder, 7, true).unwrap();
        assert!(std::fs::read_to_string(&marker).unwrap().contains("\"brokerEpoch\":-1"));
        assert_eq!(read(folder).unwrap(), clean(Some(7)));
    }

    #[test]
    fn a_copy_of_the_folder_of_a_running_broker_does_not_count_as_intact() {
        let (folder, copy) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        let folder = folder.path();
        let copy = copy.path();
        let copy_files = |from: &Path, to: &Path| {
            for name in [LOCK, RUNNING, "meta.properties"] {
                std::fs::copy(from.join(name), to.join(name)).unwrap();
            }
        };
        std::fs::write(folder.join(LOCK), "").unwrap();
        std::fs::write(folder.join("meta.properties"), "").unwrap();
        let id = Uuid([1; 16]);
        write_running(folder, &[], id).unwrap();
        let known = Vec::from_iter(system::mount_id(folder).map(|_| id));
        assert_eq!(read(folder).unwrap().intact, known);
        copy_files(folder, copy);
        assert_eq!(read(copy).unwrap().intact, []);
        assert!(read(copy).unwrap().is_copy && !read(folder).unwrap().is_copy);
        copy_files(copy, folder);
        assert_eq!(
            read(folder).unwrap().intact,
            [],
            "restored over the files that were there"
        );
        assert!(read(folder).unwrap().known_here);
    }

    #[test]
    fn a_deleted_lock_file_does_not_make_a_folder_a_copy() {
        let folder = TempDir::new().unwrap();
        for name in [LOCK, "meta.properties"] {
            std::fs::write(folder.path().join(name), "").unwrap();
        }
        write_running(folder.path(), &[], Uuid::ONE).unwrap();
        std::fs::remove_file(folder.path().join(LOCK)).unwrap();
        assert!(!read(folder.path()).unwrap().is_copy);
    }

    #[test]
    #[ignore = "needs TMPDIR on ext4, XFS or F2FS: scripts/test --all -k real_file_system"]
    fn a_start_that_is_interrupted_does_not_make_a_folder_a_copy() {
        let folder = TempDir::new().unwrap();
        let folder = folder.path();
        std::fs::write(folder.join("meta.properties"), "").unwrap();
        // While this file is open, a new one cannot get its inode.
        let _first = std::fs::File::create(folder.join(extents::NAME)).unwrap();
        write_running(folder, &[], Uuid::ONE).unwrap();
        extents::Extents::open(folder, false).unwrap();
        assert!(!read(folder).unwrap().is_copy);
    }

    #[test]
    fn a_folder_whose_changed_files_were_restored_does_not_count_as_intact() {
        let folder = TempDir::new().unwrap();
        let (folder, extents) = (folder.path(), folder.path().join(extents::NAME));
        let replace_it = || replace(&extents, b"old", false).unwrap();
        let overwrite_it = || {
            let file = std::fs::File::create(&extents).unwrap();
            file.set_modified(std::time::UNIX_EPOCH).unwrap();
        };
        for restore in [&replace_it as &dyn Fn(), &overwrite_it] {
            std::fs::write(&extents, "new").unwrap();
            write_running(folder, &[], Uuid::ONE).unwrap();
            assert_eq!(read(folder).unwrap().is_same_mount, system::mount_id(folder).is_some());
            restore();
            assert_eq!(read(folder).unwrap().intact, []);
        }
    }

    #[test]
    fn after_a_clean_shutdown_a_kill_before_registration_loses_no_records() {
        let folder = TempDir::new().unwrap();
        let folder = folder.path();
        let start = |id: Uuid| {
            std::fs::write(folder.join(LOCK), "").unwrap();
            let intact = read(folder).unwrap().intact;
            write_running(folder, &intact, id).unwrap();
            forget_clean(folder).unwrap();
        };
        let [registered, killed] = [1, 2].map(|id| Uuid([id; 16]));
        start(registered);
        write_clean(folder, 7, false).unwrap();
        std::fs::remove_file(folder.join(LOCK)).unwrap();
        start(killed);
        let is_known = read(folder).unwrap().intact.contains(&registered);
        assert_eq!(is_known, system::mount_id(folder).is_some());
    }

    #[test]
    fn a_crash_loses_nothing_while_the_disk_stays_mounted() {
        let folder = TempDir::new().unwrap();
        let folder = folder.path();
        let intact = || read(folder).unwrap().intact;
        let [one, other] = [1, 2].map(|id| Uuid([id; 16]));
        write_running(folder, &intact(), one).unwrap();
        write_running(folder, &intact(), other).unwrap();
        let known = if system::mount_id(folder).is_some() {
            vec![one, other]
        } else {
            vec![]
        };
        assert_eq!(intact(), known);
        std::fs::write(folder.join(RUNNING), format!("another mount\n{one}\n")).unwrap();
        assert_eq!(intact(), [], "the disk was mounted again");
        write_running(folder, &intact(), other).unwrap();
        forget_running(folder);
        assert_eq!(intact(), [], "the disk has failed");
        assert!(read(folder).unwrap().known_here);
        (0..100).for_each(|id| write_running(folder, &intact(), Uuid([id; 16])).unwrap());
        assert!(intact().len() <= REMEMBERED + 1);
    }
}
