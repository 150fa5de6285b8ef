//! A parsed schema. Named types refer to each other by index, so cycles and long chains need no recursion to be
//! dropped.

use super::syntax::{Json, Members};

/// The top-level type, and all named types that it can use.
pub(super) struct Model {
    pub root: Type,
    pub definitions: Vec<Definition>,
    /// How many definitions come from dependencies. They are the first ones.
    pub imported: usize,
}

impl Model {
    /// The name of a type as a branch of a union.
    pub fn label(&self, of: &Type) -> &str {
        match of {
            Type::Primitive(primitive, _) => primitive.name(),
            Type::Array(..) => "array",
            Type::Map(..) => "map",
            Type::Union(_) => "union",
            Type::Named(index) => &self.definitions[*index].name.full,
        }
    }
}

/// One use of a type, with its custom properties. A logical type is only a property: it affects neither compatibility
/// nor the binary encoding.
pub(super) enum Type {
    Primitive(Primitive, Members),
    Array(Box<Type>, Members),
    Map(Box<Type>, Members),
    Union(Vec<Type>),
    Named(usize),
}

/// A type without parts.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Primitive {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
}

impl Primitive {
    pub fn named(name: &str) -> Option<Primitive> {
        use Primitive::{Boolean, Bytes, Double, Float, Int, Long, Null, String};
        let all = [Null, String, Int, Long, Boolean, Float, Double, Bytes];
        all.into_iter().find(|primitive| primitive.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Primitive::Null => "null",
            Primitive::Boolean => "boolean",
            Primitive::Int => "int",
            Primitive::Long => "long",
            Primitive::Float => "float",
            Primitive::Double => "double",
            Primitive::Bytes => "bytes",
            Primitive::String => "string",
        }
    }
}

/// A record, an enum or a fixed type.
pub(super) struct Definition {
    pub name: Name,
    pub doc: Option<Box<str>>,
    pub aliases: Vec<Name>,
    pub properties: Members,
    pub body: Body,
}

/// What differs between the kinds of named types.
pub(super) enum Body {
    Record {
        fields: Vec<Field>,
        is_error: bool,
    },
    Enum {
        symbols: Vec<Box<str>>,
        default: Option<Box<str>>,
    },
    Fixed {
        size: usize,
    },
}

impl Body {
    pub fn kind(&self) -> &'static str {
        match self {
            Body::Record { .. } => "record",
            Body::Enum { .. } => "enum",
            Body::Fixed { .. } => "fixed",
        }
    }
}

/// A field of a record.
pub(super) struct Field {
    pub name: Box<str>,
    pub schema: Type,
    pub doc: Option<Box<str>>,
    pub default: Option<Json>,
    /// `None` for ascending.
    pub order: Option<&'static str>,
    pub aliases: Vec<Box<str>>,
    pub properties: Members,
}

/// The name of a type, with its namespace.
pub(super) struct Name {
    pub full: Box<str>,
    simple_start: usize,
}

impl Name {
    /// `namespace` only applies if `name` has none of its own.
    pub fn new(name: &str, namespace: &str) -> Name {
        let (namespace, simple) = name.rsplit_once('.').unwrap_or((namespace, name));
        let dot = if namespace.is_empty() { "" } else { "." };
        Name {
            full: format!("{namespace}{dot}{simple}").into(),
            simple_start: namespace.len() + dot.len(),
        }
    }

    pub fn simple(&self) -> &str {
        &self.full[self.simple_start..]
    }

    pub fn namespace(&self) -> &str {
        &self.full[..self.simple_start.saturating_sub(1)]
    }

    /// How the name is written within `namespace`.
    pub fn relative_to(&self, namespace: &str) -> &str {
        let simple = self.simple();
        let is_keyword = Primitive::named(simple).is_some()
            || matches!(simple, "record" | "enum" | "fixed" | "array" | "map" | "union");
        if self.namespace() == namespace && !is_keyword {
            simple
        } else {
            &self.full
        }
    }
}
