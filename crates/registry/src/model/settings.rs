//! The config and the mode, which exist for the whole registry and for single subjects.

use crate::error::{Code, Result};
use crate::model::contract::Contract;
use crate::model::fields::{Fields, Object};
use ottla_schemas::Direction;
use ottla_schemas::Direction::{Backward, Forward};

/// The name of the level in records and responses. Requests call it `compatibility`.
pub const LEVEL: &str = "compatibilityLevel";

/// A compatibility level.
#[derive(Clone, Copy)]
pub struct Level {
    pub name: &'static str,
    pub directions: &'static [Direction],
}

impl Level {
    pub const DEFAULT: &str = "BACKWARD";
    const ALL: [(&str, &[Direction]); 7] = [
        ("NONE", &[]),
        ("BACKWARD", &[Backward]),
        ("FORWARD", &[Forward]),
        ("FULL", &[Forward, Backward]),
        ("BACKWARD_TRANSITIVE", &[Backward]),
        ("FORWARD_TRANSITIVE", &[Forward]),
        ("FULL_TRANSITIVE", &[Forward, Backward]),
    ];

    pub fn named(wanted: &str) -> Result<Level> {
        let found = Level::ALL
            .into_iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(wanted));
        found
            .map(|(name, directions)| Level { name, directions })
            .ok_or_else(|| {
                let valid = Level::ALL.map(|(name, _)| name).join(", ");
                Code::InvalidLevel.because(format!("Invalid compatibility level. Valid values are {valid}"))
            })
    }

    /// Whether all earlier versions count, not only the latest one.
    pub fn is_transitive(self) -> bool {
        self.name.ends_with("_TRANSITIVE")
    }
}

/// The settings that apply to the schemas of a subject.
pub struct Config {
    pub level: Level,
    pub normalize: bool,
    /// A metadata property. Only versions that have the same value for it must be compatible.
    pub compatibility_group: Option<String>,
    pub defaults: Contract,
    pub overrides: Contract,
}

impl Config {
    pub fn read(object: &Object) -> Result<Config> {
        Ok(Config {
            level: Level::named(object.text(LEVEL)?.unwrap_or(Level::DEFAULT))?,
            normalize: object.flag("normalize")?.unwrap_or(false),
            compatibility_group: object.text("compatibilityGroup")?.map(str::to_owned),
            defaults: Contract::read(object, "defaultMetadata", "defaultRuleSet")?,
            overrides: Contract::read(object, "overrideMetadata", "overrideRuleSet")?,
        })
    }
}

/// Which changes are allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    ReadWrite,
    ReadOnly,
    /// For the whole registry: read-only, whatever the modes of the subjects are.
    ReadOnlyOverride,
    /// New schemas bring their ids, and are not checked for compatibility.
    Import,
}

impl Mode {
    pub fn name(self) -> &'static str {
        match self {
            Mode::ReadWrite => "READWRITE",
            Mode::ReadOnly => "READONLY",
            Mode::ReadOnlyOverride => "READONLY_OVERRIDE",
            Mode::Import => "IMPORT",
        }
    }

    pub fn named(wanted: &str) -> Result<Mode> {
        let all = [Mode::ReadWrite, Mode::ReadOnly, Mode::ReadOnlyOverride, Mode::Import];
        let invalid = || {
            format!(
                "Invalid mode. This registry supports {}",
                all.map(Mode::name).join(", ")
            )
        };
        let found = all.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(wanted));
        found.ok_or_else(|| Code::InvalidMode.because(invalid()))
    }
}
