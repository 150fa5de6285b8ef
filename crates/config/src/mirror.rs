//! The topic configs in which `ottla mirror` and `ottla restore` keep their state, and how these may change.
//!
//! A topic is created with a source. Its promotion puts `PROMOTING` before that, and then replaces it by `PROMOTED`.
//! Tools that manage topic configs know none of these keys, so the controller refuses all other changes.

use crate::alter::AlteredValue;
use crate::{ConfigError, Properties};

/// While a topic has this key, only the tool that names its value can write.
pub const SOURCE: &str = "ottla.mirror.source";
/// Where the partitions of the source ended when the mirror was created.
pub const FIRST_ENDS: &str = "ottla.mirror.first.ends";
/// The id of the source cluster, once its ACLs were copied.
pub const ACLS: &str = "ottla.mirror.acls";
/// The former source of a writable topic, and how much of it was copied.
pub const PROMOTED: &str = "ottla.mirror.promoted";

/// No mirror can write while the source begins with this, and no producer yet.
pub const PROMOTING: &str = "promoting:";
/// The source of a topic that is being restored.
pub const RESTORE: &str = "restore";

pub fn is_state(key: &str) -> bool {
    key.starts_with("ottla.mirror.")
}

/// DescribeConfigs shows these keys only if a request names them. Otherwise tools would try to remove them, or to copy
/// them to Kafka, long after the promotion.
pub(crate) fn is_hidden(key: &str) -> bool {
    is_state(key) && key != SOURCE
}

/// Refuses a change that would end a mirror without a promotion, or turn an existing topic into one.
pub fn check_change(stored: &Properties, outcomes: &[AlteredValue]) -> Result<(), ConfigError> {
    let new = |key| Some(outcomes.iter().find(|(name, _)| name == key)?.1.as_deref());
    let Some(new_source) = new(SOURCE) else {
        return Ok(());
    };
    let is_promoted = new(PROMOTED).map_or(stored.contains_key(PROMOTED), |value| value.is_some());
    let reason = match (stored.get(SOURCE), new_source) {
        (None, Some(source)) if source != RESTORE => "Only a new topic can be a mirror.",
        (None, _) => return Ok(()),
        (Some(old), Some(source)) if source.strip_prefix(PROMOTING) == Some(old) => return Ok(()),
        (Some(old), None) if old.starts_with(PROMOTING) && is_promoted => return Ok(()),
        (Some(_), _) => "The topic is a mirror until `ottla mirror promote` has run.",
    };
    Err(ConfigError::Refused(format!("{SOURCE} cannot be changed. {reason}")))
}
