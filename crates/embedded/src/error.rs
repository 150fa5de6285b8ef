//! The errors of this crate.

use ottla_config::ConfigError;
use ottla_types::NodeId;
use std::fmt::Display;
use std::io;
use std::path::PathBuf;

/// The reason why a cluster did not start, or why a call failed. It is displayed as one line.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A broker config has an invalid value.
    #[error("invalid configuration: {0}")]
    Config(String),
    /// An option of the builder is invalid, or does not fit the data that is there.
    #[error("{0}")]
    Option(String),
    /// A node does not start, or has failed.
    #[error("{reason}")]
    Node {
        /// The node's id.
        id: NodeId,
        /// The cause.
        reason: String,
    },
    /// A fixture cannot be read or written, or belongs to another kind of cluster.
    #[error("the fixture {}: {reason}", path.display())]
    Fixture {
        /// Its directory.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The node, topic, group or other thing that was named does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The cluster cannot do this in its current state, for example because a node is dead.
    #[error("{0}")]
    Conflict(String),
    /// The cluster has not done it in time.
    #[error("{0}")]
    Timeout(String),
    /// The test controls rejected a call, or a wait timed out.
    #[error("status {status}: {body}")]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The JSON that says why.
        body: String,
    },
    /// The operating system denied a port, a thread or a file.
    #[error("{what}: {error}")]
    Io {
        /// The step that has failed.
        what: String,
        /// The system's answer.
        error: io::Error,
    },
}

impl Error {
    pub(crate) fn config(error: ConfigError) -> Error {
        Error::Config(error.to_string())
    }

    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Error {
        |error| Error::Io {
            what: what.into(),
            error,
        }
    }

    pub(crate) fn of_node<E: Display>(id: NodeId) -> impl FnOnce(E) -> Error {
        move |error| Error::Node {
            id,
            reason: error.to_string(),
        }
    }
}
