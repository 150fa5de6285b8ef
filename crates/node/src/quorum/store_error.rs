//! The error of everything that reads or writes the metadata log.

use std::{fmt, io};

/// Why the metadata log cannot be used, in one line.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct StoreError {
    text: String,
    /// Whether the cause is damaged files. See `is_damage`.
    damage: bool,
    /// Whether only space or a file descriptor was lacking, so that the write can be repeated.
    pub(super) is_shortage: bool,
}

impl StoreError {
    pub(super) fn new(what: &str, why: impl fmt::Display) -> StoreError {
        StoreError::of(format!("{what}: {why}"))
    }

    pub(super) fn of(text: String) -> StoreError {
        StoreError {
            text,
            damage: false,
            is_shortage: false,
        }
    }

    pub(super) fn with_shortage(self, is_shortage: bool) -> StoreError {
        StoreError { is_shortage, ..self }
    }

    /// An error for damaged files.
    pub(super) fn damage(what: &str, why: impl fmt::Display) -> StoreError {
        StoreError {
            damage: true,
            ..StoreError::new(what, why)
        }
    }

    /// An error for records that this node has written but cannot apply.
    pub(super) fn contradiction(error: &dyn fmt::Display) -> StoreError {
        StoreError::new("the metadata is inconsistent", error)
    }

    /// Whether files are damaged. Another node may have good copies of them.
    pub(crate) fn is_damage(&self) -> bool {
        self.damage
    }
}

impl From<io::Error> for StoreError {
    fn from(error: io::Error) -> StoreError {
        StoreError::of(error.to_string())
    }
}
