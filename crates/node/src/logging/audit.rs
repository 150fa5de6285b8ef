//! The audit log: one line of JSON for each authentication, denied request and administrative change.
//!
//! The normal log summarizes similar lines, and drops lines if its reader is slow. An attacker could use either to hide
//! an action in a flood. The audit log therefore has no queue and no rate limit: the thread that handles a request
//! writes the entry before the client gets its response. A flood slows down the client that causes it.

use crate::logging::lines::shortened;
use ottla_config::BrokerConfig;
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_text::calendar;
use ottla_types::NodeId;
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tracing::error;

/// Longer values are cut off. A request can name 100,000 topics, and each entry repeats its client id of up to 32 KiB.
const MAX_VALUE_BYTES: usize = 4_000;
const MAX_CLIENT_ID_BYTES: usize = 256;

/// The name and the value of a field. Fields with a null value are left out.
pub type AuditField = (&'static str, Value);

/// What an entry is about.
#[derive(Clone, Copy)]
pub enum AuditEvent {
    AuthenticationSucceeded,
    AuthenticationFailed,
    AccessDenied,
    Change,
}

impl AuditEvent {
    pub fn of_authentication(has_succeeded: bool) -> AuditEvent {
        if has_succeeded {
            AuditEvent::AuthenticationSucceeded
        } else {
            AuditEvent::AuthenticationFailed
        }
    }

    fn name(self) -> &'static str {
        match self {
            AuditEvent::AuthenticationSucceeded => "authentication_succeeded",
            AuditEvent::AuthenticationFailed => "authentication_failed",
            AuditEvent::AccessDenied => "access_denied",
            AuditEvent::Change => "change",
        }
    }
}

/// Adds an entry to an `AuditLog`. Fields are written as `name = value`, or as `name` for a variable of that name. They
/// are evaluated only if the audit log is on.
macro_rules! audit {
    ($log:expr, $event:expr, $($name:ident $(= $value:expr)?),+ $(,)?) => {
        if $log.is_enabled() {
            $log.record($event, &[$((stringify!($name), $crate::logging::audit::audit!(@value $name $($value)?))),+]);
        }
    };
    (@value $name:ident) => { serde_json::json!($name) };
    (@value $name:ident $value:expr) => { serde_json::json!($value) };
}
pub(crate) use audit;

/// The audit log of one node. The default is off.
#[derive(Clone, Default)]
pub struct AuditLog(Option<Arc<Shared>>);

struct Shared {
    file: Mutex<AuditFile>,
    /// Entries that could not be written since the node started. Metrics read it while a write may hang.
    lost_entries: AtomicU64,
}

struct AuditFile {
    node_id: NodeId,
    path: PathBuf,
    file: File,
    /// Entries that could not be written since the last one that was.
    unreported_losses: u64,
}

impl AuditLog {
    /// Opens the file in `ottla.audit.log.file`, if that is set.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be opened for appending.
    pub fn open(config: &BrokerConfig) -> Result<AuditLog, String> {
        let Some(path) = config.audit_log_file().filter(|path| !path.is_empty()) else {
            return Ok(AuditLog::default());
        };
        let file = open_for_appending(Path::new(path));
        let file = Mutex::new(AuditFile {
            node_id: config.node_id,
            path: path.into(),
            file: file.map_err(|error| format!("ottla.audit.log.file: cannot open {path}: {error}"))?,
            unreported_losses: 0,
        });
        let lost_entries = AtomicU64::new(0);
        Ok(AuditLog(Some(Arc::new(Shared { file, lost_entries }))))
    }

    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Returns how many entries could not be written, or `None` if the audit log is off.
    pub fn lost_entries(&self) -> Option<u64> {
        self.0
            .as_ref()
            .map(|shared| shared.lost_entries.load(Ordering::Relaxed))
    }

    /// Appends an entry. If that fails, the node keeps serving clients, and reports the loss.
    pub fn record(&self, event: AuditEvent, fields: &[AuditField]) {
        let Some(shared) = &self.0 else { return };
        if let Err(error) = system::may_block(|| shared.file.lock().append(event, fields)) {
            shared.lost_entries.fetch_add(1, Ordering::Relaxed);
            error!("An entry of the audit log is lost, because its file cannot be written: {error}");
        }
    }
}

impl AuditFile {
    fn append(&mut self, event: AuditEvent, fields: &[AuditField]) -> io::Result<()> {
        self.follow_rotation();
        let mut text = String::new();
        if self.unreported_losses > 0 {
            // A failed write may have left a part of a line.
            text.push('\n');
            text += &self.line("entries_lost", &[("count", json!(self.unreported_losses))]);
        }
        text += &self.line(event.name(), fields);
        let written = self.file.write_all(text.as_bytes());
        match written {
            Ok(()) => self.unreported_losses = 0,
            Err(_) => self.unreported_losses += 1,
        }
        written
    }

    /// Starts a new file if the old one was renamed or deleted, as logrotate does. Until that works, entries go to the
    /// old file.
    fn follow_rotation(&mut self) {
        let identity = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
        if fs::metadata(&self.path).map(identity).ok() != self.file.metadata().map(identity).ok()
            && let Ok(file) = open_for_appending(&self.path)
        {
            self.file = file;
        }
    }

    fn line(&self, event: &str, fields: &[AuditField]) -> String {
        let (timestamp, node_id) = (calendar::rfc_3339(system::date()), self.node_id);
        let mut line = format!(r#"{{"timestamp":"{timestamp}","node_id":{node_id},"event":"{event}""#);
        for (name, value) in fields {
            let max_bytes = if *name == "client_id" {
                MAX_CLIENT_ID_BYTES
            } else {
                MAX_VALUE_BYTES
            };
            // Writing to a string cannot fail.
            let _ = match value {
                Value::Null => Ok(()),
                Value::String(text) => write!(line, r#","{name}":{}"#, json!(shortened(text, max_bytes))),
                value => write!(line, r#","{name}":{value}"#),
            };
        }
        line + "}\n"
    }
}

fn open_for_appending(path: &Path) -> io::Result<File> {
    File::options().append(true).create(true).mode(0o640).open(path)
}
