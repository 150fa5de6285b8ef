//! What a schema demands of a value, without annotations and without the differences between drafts.

use super::decimal::Decimal;
use super::scalars::Bound;
use super::tree::Json;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An index into [`Graph::nodes`].
pub(super) type NodeId = usize;
/// The schema `true`, in every graph.
pub(super) const ANYTHING: NodeId = 0;
/// The schema `false`, in every graph.
pub(super) const NOTHING: NodeId = 1;
/// Most references that are followed in search of a default or a type.
const MAX_ALIASES: usize = 8;

/// A schema and all that it refers to. It may have cycles.
pub(super) struct Graph {
    pub nodes: Vec<Node>,
    pub root: NodeId,
}

/// A subschema, or a part of one.
pub(super) struct Node {
    pub shape: Shape,
    /// A hash of the text, if that has no references. It spares comparing the parts that have not changed.
    pub digest: Option<u64>,
    /// A hash of what tends to stay the same between versions. It decides which alternative is tried first.
    pub label: u64,
    pub has_default: bool,
}

/// The kinds of nodes.
pub(super) enum Shape {
    Rules(Box<Rules>),
    /// `allOf`, `$ref`, or a schema whose keywords need several nodes.
    All(Vec<NodeId>),
    Union(Union),
    Condition(Condition),
}

/// `anyOf` or `oneOf`.
pub(super) struct Union {
    /// Sorted by label.
    pub branches: Vec<Branch>,
    pub is_one_of: bool,
}

/// An alternative of a union.
pub(super) struct Branch {
    pub node: NodeId,
    pub label: u64,
}

/// `not`, `if` or `contains`. These are compared with the same keyword in the other schema, part by part.
pub(super) struct Condition {
    pub keyword: &'static str,
    /// The parts in which a reader may accept more than the writer.
    pub may_widen: Vec<NodeId>,
    /// The part in which a reader may accept less. If it is in `may_widen` too, it must not change.
    pub may_narrow: Option<NodeId>,
}

/// The keywords that apply to a value directly.
#[derive(Default)]
pub(super) struct Rules {
    pub types: Types,
    /// `enum` or `const`: the canonical text and the type of each value.
    pub values: Option<BTreeMap<String, Types>>,
    pub types_of_values: Types,
    pub bounds: Vec<Bound>,
    pub multiple_of: Option<Decimal>,
    pub pattern: Option<Arc<str>>,
    pub properties: BTreeMap<Arc<str>, NodeId>,
    pub pattern_properties: BTreeMap<Arc<str>, NodeId>,
    pub additional_properties: Option<NodeId>,
    pub property_names: Option<NodeId>,
    pub required: BTreeSet<Arc<str>>,
    pub dependent_required: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    pub dependent_schemas: BTreeMap<Arc<str>, NodeId>,
    pub tuple: Vec<NodeId>,
    /// The schema of the items after the tuple.
    pub items: Option<NodeId>,
    pub unique_items: bool,
}

impl Graph {
    pub fn rules(&self, id: NodeId) -> Option<&Rules> {
        match &self.nodes[id].shape {
            Shape::Rules(rules) => Some(rules),
            _ => None,
        }
    }

    pub fn union(&self, id: NodeId) -> Option<&Union> {
        match &self.nodes[id].shape {
            Shape::Union(union) => Some(union),
            _ => None,
        }
    }

    pub fn has_default(&self, id: NodeId) -> bool {
        self.aliases(id).any(|id| self.nodes[id].has_default)
    }

    /// The types that a node accepts, and perhaps more.
    pub fn possible_types(&self, id: NodeId) -> Types {
        self.aliases(id)
            .find_map(|id| self.rules(id))
            .map_or(Types::ALL, Rules::possible_types)
    }

    /// A node, the node that it refers to, and so on.
    fn aliases(&self, id: NodeId) -> impl Iterator<Item = NodeId> {
        let target = |&id: &NodeId| match &self.nodes[id].shape {
            Shape::All(parts) => parts.first().copied(),
            _ => None,
        };
        std::iter::successors(Some(id), target).take(MAX_ALIASES)
    }
}

impl Union {
    pub fn labelled(&self, label: u64) -> Option<NodeId> {
        let index = self.branches.binary_search_by_key(&label, |branch| branch.label).ok()?;
        Some(self.branches[index].node)
    }
}

impl Rules {
    pub fn possible_types(&self) -> Types {
        self.types.and(self.types_of_values)
    }

    pub fn item(&self, index: usize) -> NodeId {
        self.tuple.get(index).copied().or(self.items).unwrap_or(ANYTHING)
    }
}

/// A set of JSON types. A number is an integer or a fraction.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Types(u8);

impl Default for Types {
    fn default() -> Types {
        Types::ALL
    }
}

impl Types {
    pub const NONE: Types = Types(0);
    pub const NULL: Types = Types(1);
    pub const BOOLEAN: Types = Types(2);
    pub const INTEGER: Types = Types(4);
    pub const FRACTION: Types = Types(8);
    pub const NUMBER: Types = Types(4 | 8);
    pub const STRING: Types = Types(16);
    pub const ARRAY: Types = Types(32);
    pub const OBJECT: Types = Types(64);
    pub const ALL: Types = Types(127);
    const NAMES: [(&str, Types); 7] = [
        ("string", Types::STRING),
        ("integer", Types::INTEGER),
        ("number", Types::NUMBER),
        ("object", Types::OBJECT),
        ("array", Types::ARRAY),
        ("boolean", Types::BOOLEAN),
        ("null", Types::NULL),
    ];

    pub fn named(name: &str) -> Option<Types> {
        Types::NAMES.iter().find(|entry| entry.0 == name).map(|entry| entry.1)
    }

    pub fn of(value: &Json) -> Types {
        match value {
            Json::Null => Types::NULL,
            Json::Bool(_) => Types::BOOLEAN,
            Json::Number(number) if number.is_integer() => Types::INTEGER,
            Json::Number(_) => Types::FRACTION,
            Json::String(_) => Types::STRING,
            Json::Array(_) => Types::ARRAY,
            Json::Object(_) => Types::OBJECT,
        }
    }

    /// The name of one type in the set.
    pub fn example(self) -> &'static str {
        Types::NAMES
            .iter()
            .find(|entry| self.overlaps(entry.1))
            .map_or("", |entry| entry.0)
    }

    /// The types in the set, as in `string or null`.
    pub fn names(self) -> String {
        let covered = if self.overlaps(Types::FRACTION) {
            Types::INTEGER
        } else {
            Types::NUMBER
        };
        let listed = Types::NAMES
            .iter()
            .filter(|entry| self.overlaps(entry.1) && entry.1 != covered);
        listed.map(|entry| entry.0).collect::<Vec<_>>().join(" or ")
    }

    pub fn each(self) -> impl Iterator<Item = Types> {
        (0..7).map(|bit| Types(1 << bit)).filter(move |one| self.overlaps(*one))
    }

    pub fn and(self, other: Types) -> Types {
        Types(self.0 & other.0)
    }

    pub fn or(self, other: Types) -> Types {
        Types(self.0 | other.0)
    }

    pub fn without(self, other: Types) -> Types {
        Types(self.0 & !other.0)
    }

    pub fn overlaps(self, other: Types) -> bool {
        self.0 & other.0 != 0
    }
}
