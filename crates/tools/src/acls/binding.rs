//! Access control lists as Kafka's tool prints them.

use ottla_decisions::auth::resource::{Operation, PatternType, Permission, ResourceType};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fmt::Display;

/// The resources that an entry applies to. The types are kept as the protocol's codes, so that values of a newer
/// cluster can be held, too.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pattern {
    /// How the name is matched: literally or as a prefix. In filters it may also be ANY or MATCH.
    pub resource_type: i8,
    pub name: String,
    pub pattern_type: i8,
}

/// Principal, host, operation and permission of an entry. The last two are the protocol's codes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission: i8,
}

/// Entries, grouped by the resources that they apply to.
pub type Lists = BTreeMap<Pattern, BTreeSet<Entry>>;

impl Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let resource_type = word(ResourceType::from_code(self.resource_type));
        let pattern_type = word(PatternType::from_code(self.pattern_type));
        write!(
            f,
            "ResourcePattern(resourceType={resource_type}, name={}, patternType={pattern_type})",
            self.name
        )
    }
}

impl Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operation = word(Operation::from_code(self.operation));
        let permission = word(Permission::from_code(self.permission));
        let Entry { principal, host, .. } = self;
        write!(
            f,
            "(principal={principal}, host={host}, operation={operation}, permissionType={permission})"
        )
    }
}

/// Name of a code. A newer cluster may use codes that are unknown here.
fn word(known: Option<impl Display>) -> String {
    known.map_or_else(|| "UNKNOWN".to_owned(), |known| known.to_string())
}

/// Returns the entries, one per line.
pub fn lines(entries: &BTreeSet<Entry>) -> String {
    let lines: Vec<String> = entries.iter().map(|entry| format!("\t{entry}")).collect();
    lines.join("\n")
}
