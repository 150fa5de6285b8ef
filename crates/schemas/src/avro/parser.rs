//! Builds the model of a schema and its dependencies. It only refuses what has no meaning; `validation.rs` has the
//! rules for new schemas.

use super::model::{Body, Definition, Field, Model, Name, Primitive, Type};
use super::syntax::{self, Json, Members};
use super::{deeper, excerpt, invalid, spend_on_name, validation};
use crate::{Budget, Error, Origin, Source};
use std::collections::{HashMap, HashSet};

/// Longest name of a type, with its namespace.
const MAX_NAME_BYTES: usize = 1024;
/// Java drops these keys from a type that has no use for them.
const RESERVED: &[&str] = &[
    "aliases",
    "doc",
    "fields",
    "items",
    "name",
    "namespace",
    "size",
    "symbols",
    "values",
];

pub(super) fn parse(source: Source, budget: &Budget) -> Result<Model, Error> {
    let mut parser = Parser {
        budget,
        origin: Origin::Stored,
        indexes: HashMap::new(),
        slots: Vec::new(),
        repeated: Vec::new(),
    };
    for dependency in source.dependencies {
        parser.document(dependency.text).map_err(|error| match error {
            Error::Invalid(problem) => {
                Error::Invalid(format!("In the reference {}: {problem}", excerpt(dependency.name)))
            }
            Error::TooComplex(_) => error,
        })?;
    }
    let imported = parser.slots.len();
    parser.origin = source.origin;
    parser.repeated.clear();
    let root = parser.document(source.text)?;
    let definitions = parser
        .slots
        .into_iter()
        .filter_map(|slot| slot.definition.map(|boxed| *boxed))
        .collect();
    let model = Model {
        root,
        definitions,
        imported,
    };
    validation::check_repeated(&model, &parser.repeated)?;
    if source.origin == Origin::New {
        validation::validate(&model, budget)?;
    }
    Ok(model)
}

struct Parser<'a> {
    budget: &'a Budget,
    origin: Origin,
    /// The index in `slots` of each full name.
    indexes: HashMap<Box<str>, usize>,
    slots: Vec<Slot>,
    /// Further definitions of a name, each with the index of the first one, which counts.
    repeated: Vec<(usize, Definition)>,
}

/// A name that has occurred. It may be used before it is defined.
#[derive(Default)]
struct Slot {
    /// Whether the parser has reached the start of the definition.
    begun: bool,
    definition: Option<Box<Definition>>,
}

impl Parser<'_> {
    /// Parses one text. After that, every slot has a definition.
    fn document(&mut self, text: &str) -> Result<Type, Error> {
        let (json, rest) = syntax::read(text)?;
        if !rest.trim().is_empty() {
            self.refuse_if_new("Text after the end of the schema", rest)?;
        }
        let known = self.slots.len();
        let root = self.schema(json, "", 0)?;
        if let Some(undefined) = (known..self.slots.len()).find(|&index| self.slots[index].definition.is_none()) {
            let entry = self.indexes.iter().find(|entry| *entry.1 == undefined);
            return Err(invalid("Undefined schema", entry.map_or("", |entry| entry.0)));
        }
        Ok(root)
    }

    fn schema(&mut self, json: Json, namespace: &str, depth: usize) -> Result<Type, Error> {
        let depth = deeper(depth)?;
        self.budget.spend(1)?;
        match json {
            Json::String(name) => self.reference(&name, namespace),
            Json::Object(members) => self.object(members, namespace, depth),
            Json::Array(items) => {
                let mut branches = Vec::with_capacity(items.len());
                for item in items {
                    if matches!(item, Json::Array(_)) {
                        return Err(Error::Invalid("A union cannot be a branch of a union".into()));
                    }
                    branches.push(self.schema(item, namespace, depth)?);
                }
                Ok(Type::Union(branches))
            }
            _ => Err(Error::Invalid("A type must be a string, an object or an array".into())),
        }
    }

    fn object(&mut self, mut members: Members, namespace: &str, depth: usize) -> Result<Type, Error> {
        let kind = members
            .take_string("type")
            .ok_or_else(|| missing("a string", "type", "a type"))?;
        if let Some(primitive) = Primitive::named(&kind) {
            return Ok(Type::Primitive(primitive, members.without(RESERVED)));
        }
        let mut element = |key| {
            let json = members.take(key).ok_or_else(|| missing("a type", key, &kind))?;
            self.schema(json, namespace, depth).map(Box::new)
        };
        match &*kind {
            "array" => Ok(Type::Array(element("items")?, members.without(RESERVED))),
            "map" => Ok(Type::Map(element("values")?, members.without(RESERVED))),
            "record" | "error" | "enum" | "fixed" => self.definition(&kind, members, namespace, depth),
            // Java allowed this before 1.12.2. It is stored as the bare name, which every version reads.
            name => self.reference(name, namespace),
        }
    }

    fn reference(&mut self, written: &str, namespace: &str) -> Result<Type, Error> {
        if let Some(primitive) = Primitive::named(written) {
            return Ok(Type::Primitive(primitive, Members::default()));
        }
        // Java also finds a type that has no namespace, once its definition has ended.
        let name = self.name(written, namespace)?;
        let candidates = [&name.full, written].map(|name| self.indexes.get(name).copied());
        let find = |test: fn(&Slot) -> bool| candidates.into_iter().flatten().find(|&index| test(&self.slots[index]));
        let mut known = find(|slot| slot.definition.is_some());
        if known.is_none() && self.origin == Origin::Stored {
            // Older versions also found an enclosing record in that way.
            known = find(|slot| slot.begun);
        }
        Ok(Type::Named(known.unwrap_or_else(|| self.index_of(&name))))
    }

    fn definition(&mut self, kind: &str, mut members: Members, namespace: &str, depth: usize) -> Result<Type, Error> {
        let written = members
            .take_string("name")
            .ok_or_else(|| missing("a string", "name", kind))?;
        let name = self.name(
            &written,
            members.take_string("namespace").as_deref().unwrap_or(namespace),
        )?;
        if Primitive::named(&name.full).is_some() {
            return Err(invalid("A type cannot have the name of a primitive type", &name.full));
        }
        let index = self.index_of(&name);
        let is_repeated = std::mem::replace(&mut self.slots[index].begun, true);
        let body = match kind {
            "enum" => enum_body(&mut members, &name)?,
            "fixed" => fixed_body(&mut members, &name)?,
            _ => Body::Record {
                fields: self.fields(&mut members, &name, depth)?,
                is_error: kind == "error",
            },
        };
        let definition = Definition {
            doc: members.take_string("doc"),
            aliases: self.type_aliases(&mut members, &name)?,
            properties: members.without(RESERVED),
            name,
            body,
        };
        if !is_repeated {
            self.slots[index].definition = Some(definition.into());
        } else {
            self.repeated.push((index, definition));
        }
        Ok(Type::Named(index))
    }

    fn fields(&mut self, record: &mut Members, name: &Name, depth: usize) -> Result<Vec<Field>, Error> {
        let Some(Json::Array(items)) = record.take("fields") else {
            return Err(missing("an array", "fields", &name.full));
        };
        let mut fields = Vec::new();
        for item in items {
            let Json::Object(mut members) = item else {
                return Err(missing("objects", "fields", &name.full));
            };
            let field = members
                .take_string("name")
                .ok_or_else(|| invalid("A field has no name in", &name.full))?;
            let json = members.take("type").ok_or_else(|| missing("a type", "type", &field))?;
            let schema = self.schema(json, name.namespace(), depth)?;
            fields.push(self.field(field, schema, members)?);
        }
        fields.shrink_to_fit();
        Ok(fields)
    }

    fn field(&self, name: Box<str>, schema: Type, mut members: Members) -> Result<Field, Error> {
        let order = match members.take("order") {
            None => None,
            Some(Json::String(order)) if order.eq_ignore_ascii_case("ascending") => None,
            Some(Json::String(order)) if order.eq_ignore_ascii_case("descending") => Some("descending"),
            Some(Json::String(order)) if order.eq_ignore_ascii_case("ignore") => Some("ignore"),
            Some(_) => self.refuse_if_new("Invalid order of field", &name).map(|()| None)?,
        };
        let default = match (&schema, members.take("default")) {
            (Type::Primitive(Primitive::Float | Primitive::Double, _), Some(Json::String(text))) => {
                Some(match quoted_float(&text) {
                    Some(number) => Json::Float(number, text),
                    None => Json::String(text),
                })
            }
            (_, default) => default,
        };
        Ok(Field {
            doc: members.take_string("doc"),
            aliases: self.aliases(&mut members, &name)?,
            properties: members.without(&[]),
            name,
            schema,
            default,
            order,
        })
    }

    fn type_aliases(&self, members: &mut Members, owner: &Name) -> Result<Vec<Name>, Error> {
        let mut aliases = Vec::new();
        let mut seen = HashSet::new();
        for written in self.aliases(members, &owner.full)? {
            // Java prints `.A` as `A`, so in the stored text that alias has the namespace of its type.
            let alias = self.name(written.trim_start_matches('.'), owner.namespace())?;
            if seen.insert(alias.full.clone()) {
                aliases.push(alias);
            }
        }
        Ok(aliases)
    }

    fn aliases(&self, members: &mut Members, owner: &str) -> Result<Vec<Box<str>>, Error> {
        let Some(mut aliases) = members.take("aliases").map_or(Some(Vec::new()), strings) else {
            self.refuse_if_new("The aliases are not an array of strings in", owner)?;
            return Ok(Vec::new());
        };
        let mut seen = HashSet::new();
        aliases.retain(|alias| seen.insert(alias.clone()));
        Ok(aliases)
    }

    fn name(&self, written: &str, namespace: &str) -> Result<Name, Error> {
        let name = Name::new(written, namespace);
        if name.full.len() > MAX_NAME_BYTES {
            let name = excerpt(&name.full);
            return Err(Error::TooComplex(format!(
                "the name {name} is longer than {MAX_NAME_BYTES} bytes"
            )));
        }
        spend_on_name(self.budget, &name.full)?;
        Ok(name)
    }

    fn index_of(&mut self, name: &Name) -> usize {
        *self.indexes.entry(name.full.clone()).or_insert_with(|| {
            self.slots.push(Slot::default());
            self.slots.len() - 1
        })
    }

    fn refuse_if_new(&self, problem: &str, subject: &str) -> Result<(), Error> {
        match self.origin {
            Origin::New => Err(invalid(problem, subject)),
            Origin::Stored => Ok(()),
        }
    }
}

fn enum_body(members: &mut Members, name: &Name) -> Result<Body, Error> {
    let symbols = members.take("symbols").and_then(strings);
    Ok(Body::Enum {
        symbols: symbols.ok_or_else(|| missing("an array of strings", "symbols", &name.full))?,
        default: members.take_string("default"),
    })
}

fn fixed_body(members: &mut Members, name: &Name) -> Result<Body, Error> {
    if let Some(Json::Integer(digits)) = members.take("size")
        && let Ok(size @ 0..) = digits.parse::<i32>()
    {
        return Ok(Body::Fixed { size: size as usize });
    }
    Err(missing("a number of bytes", "size", &name.full))
}

fn strings(json: Json) -> Option<Vec<Box<str>>> {
    let Json::Array(items) = json else { return None };
    let string = |item| match item {
        Json::String(text) => Some(text),
        _ => None,
    };
    items.into_iter().map(string).collect()
}

/// A default may be a number in quotes, in Java's notation. That is the only way to write NaN.
fn quoted_float(text: &str) -> Option<f64> {
    let text = text.trim();
    let number = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text);
    let is_java = text.ends_with("NaN") || text.ends_with("Infinity") || text.contains(|c: char| c.is_ascii_digit());
    number.parse().ok().filter(|_| is_java)
}

fn missing(what: &str, key: &str, owner: &str) -> Error {
    Error::Invalid(format!("Expected {what} as \"{key}\" of {}", excerpt(owner)))
}
