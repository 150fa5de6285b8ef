//! Prints a schema like Java's `Schema.toString()`. A named type is defined where it is first used.

use super::deeper;
use super::model::{Body, Definition, Field, Model, Type};
use super::output::Output;
use super::syntax::Members;
use crate::{Error, MAX_SCHEMA_BYTES, MAX_TOTAL_BYTES};
use std::collections::HashSet;

/// What a printed schema contains, and in which order.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    /// The types of dependencies are only named.
    Text,
    /// `Text` with sorted properties and aliases.
    Normalized,
    /// The types of dependencies are defined too.
    Resolved,
    /// `Resolved` with sorted properties and aliases.
    Identity,
    /// All types are only named. Sorted, and without docs, aliases and the defaults of enums.
    Outline,
}

pub(super) fn print(model: &Model, schema: &Type, form: Form) -> Result<String, Error> {
    let mut printer = Printer::new(model, form);
    printer.schema(schema, "", 0)?;
    Ok(printer.out.text)
}

/// The parts in which two definitions of one name must agree.
pub(super) fn outline(model: &Model, definition: &Definition) -> Result<String, Error> {
    let mut printer = Printer::new(model, Form::Outline);
    printer.definition(definition, definition.name.namespace(), 0)?;
    Ok(printer.out.text)
}

struct Printer<'a> {
    model: &'a Model,
    form: Form,
    /// Types with a lower index are never defined.
    first_defined: usize,
    defined: HashSet<usize>,
    out: Output,
}

impl Printer<'_> {
    fn new(model: &Model, form: Form) -> Printer<'_> {
        let (first_defined, limit) = match form {
            Form::Text | Form::Normalized => (model.imported, MAX_SCHEMA_BYTES),
            Form::Resolved | Form::Identity => (0, MAX_TOTAL_BYTES),
            Form::Outline => (model.definitions.len(), MAX_SCHEMA_BYTES),
        };
        Printer {
            model,
            form,
            first_defined,
            defined: HashSet::new(),
            out: Output::new(limit),
        }
    }

    fn schema(&mut self, schema: &Type, namespace: &str, depth: usize) -> Result<(), Error> {
        let depth = deeper(depth)?;
        let (element, properties) = match schema {
            Type::Named(index) => return self.named(*index, namespace, depth),
            Type::Union(branches) => return self.union(branches, namespace, depth),
            Type::Primitive(primitive, properties) if properties.0.is_empty() => {
                return self.out.string(primitive.name());
            }
            Type::Primitive(_, properties) => (None, properties),
            Type::Array(items, properties) => (Some(("items", items)), properties),
            Type::Map(values, properties) => (Some(("values", values)), properties),
        };
        self.out.open("{")?;
        self.attribute("type", Some(self.model.label(schema)))?;
        if let Some((key, element)) = element {
            self.out.key(key)?;
            self.schema(element, namespace, depth)?;
        }
        self.properties(properties)?;
        self.out.close("}")
    }

    fn union(&mut self, branches: &[Type], namespace: &str, depth: usize) -> Result<(), Error> {
        self.out.open("[")?;
        for branch in branches {
            self.schema(branch, namespace, depth)?;
        }
        self.out.close("]")
    }

    fn named(&mut self, index: usize, namespace: &str, depth: usize) -> Result<(), Error> {
        let definition = &self.model.definitions[index];
        if index >= self.first_defined && self.defined.insert(index) {
            self.definition(definition, namespace, depth)
        } else {
            self.out.string(definition.name.relative_to(namespace))
        }
    }

    fn definition(&mut self, definition: &Definition, enclosing: &str, depth: usize) -> Result<(), Error> {
        let namespace = definition.name.namespace();
        let kind = match &definition.body {
            Body::Record { is_error: true, .. } => "error",
            body => body.kind(),
        };
        self.out.open("{")?;
        self.attribute("type", Some(kind))?;
        self.attribute("name", Some(definition.name.simple()))?;
        self.attribute("namespace", (namespace != enclosing).then_some(namespace))?;
        self.detail("doc", definition.doc.as_deref())?;
        match &definition.body {
            Body::Record { fields, .. } => {
                self.out.key("fields")?.open("[")?;
                for field in fields {
                    self.field(field, namespace, depth)?;
                }
                self.out.close("]")?;
            }
            Body::Enum { symbols, default } => {
                self.list("symbols", symbols.iter().map(|symbol| &**symbol).collect())?;
                self.detail("default", default.as_deref())?;
            }
            Body::Fixed { size } => self.out.key("size")?.literal(&size.to_string())?,
        }
        self.properties(&definition.properties)?;
        self.aliases(
            &mut definition
                .aliases
                .iter()
                .map(|alias| (&*alias.full, alias.relative_to(namespace))),
        )?;
        self.out.close("}")
    }

    fn field(&mut self, field: &Field, namespace: &str, depth: usize) -> Result<(), Error> {
        self.out.open("{")?;
        self.attribute("name", Some(&field.name))?;
        self.out.key("type")?;
        self.schema(&field.schema, namespace, depth)?;
        self.detail("doc", field.doc.as_deref())?;
        if let Some(default) = &field.default {
            self.out.key("default")?;
            self.out.value(default, self.sorts(), 0)?;
        }
        self.attribute("order", field.order)?;
        self.aliases(&mut field.aliases.iter().map(|alias| (&**alias, &**alias)))?;
        self.properties(&field.properties)?;
        self.out.close("}")
    }

    /// Each alias comes with its full name first, for sorting.
    fn aliases(&mut self, aliases: &mut dyn ExactSizeIterator<Item = (&str, &str)>) -> Result<(), Error> {
        if self.form == Form::Outline || aliases.len() == 0 {
            return Ok(());
        }
        let mut aliases: Vec<_> = aliases.collect();
        if self.sorts() {
            aliases.sort();
        }
        self.list("aliases", aliases.iter().map(|alias| alias.1).collect())
    }

    fn list(&mut self, key: &str, strings: Vec<&str>) -> Result<(), Error> {
        self.out.key(key)?.open("[")?;
        for string in strings {
            self.out.string(string)?;
        }
        self.out.close("]")
    }

    fn attribute(&mut self, key: &str, value: Option<&str>) -> Result<(), Error> {
        value.map_or(Ok(()), |value| self.out.key(key)?.string(value))
    }

    /// An attribute that an outline leaves out.
    fn detail(&mut self, key: &str, value: Option<&str>) -> Result<(), Error> {
        self.attribute(key, value.filter(|_| self.form != Form::Outline))
    }

    fn properties(&mut self, properties: &Members) -> Result<(), Error> {
        self.out.members(properties, self.sorts(), 0)
    }

    fn sorts(&self) -> bool {
        !matches!(self.form, Form::Text | Form::Resolved)
    }
}
