//! The syntax tree of a `.proto` file. Unlike a descriptor, it knows how names, labels and options were written.

use super::options::{Options, Value};
use crate::Error;
pub use protox::prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

pub const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;

/// One `.proto` file.
#[derive(Clone, Default)]
pub struct File {
    pub syntax: Option<&'static str>,
    pub imports: Vec<Import>,
    /// The options, types and extensions at the top level, as a message with the name of the package.
    pub package: Message,
    pub services: Vec<Service>,
}

/// An `import` statement.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Import {
    pub kind: ImportKind,
    pub path: String,
}

/// The word after `import`, in the order of printing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ImportKind {
    Plain,
    Public,
    Weak,
}

/// A message with all that is declared in it.
#[derive(Clone, Default)]
pub struct Message {
    pub name: String,
    pub full_name: String,
    /// Whether a `map` or `group` field declares it, rather than a `message` statement.
    pub implicit: bool,
    pub map_entry: bool,
    pub options: Options,
    pub reserved: Vec<Reservation>,
    pub extension_ranges: Vec<Reservation>,
    pub fields: Vec<Field>,
    pub oneofs: Vec<Oneof>,
    /// Implicit messages come last, so that they do not shift the indexes by which records address the others.
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
    pub extensions: Vec<Field>,
}

/// A field of a message, or an extension.
#[derive(Clone)]
pub struct Field {
    pub name: String,
    pub number: i32,
    pub label: Option<Label>,
    pub kind: Type,
    pub type_name: Option<TypeName>,
    pub extendee: Option<TypeName>,
    /// An index into the message's `oneofs`.
    pub oneof: Option<usize>,
    pub options: Options,
    pub default: Option<Value>,
    pub json_name: Option<String>,
}

/// A use of a message or an enum.
#[derive(Clone, Default)]
pub struct TypeName {
    pub written: String,
    /// The full name, without a leading dot.
    pub full: String,
    /// The index in `Types`. `None` if there is no such type.
    pub id: Option<usize>,
    pub imported: bool,
}

/// A `oneof`. Its fields are among those of the message.
#[derive(Clone)]
pub struct Oneof {
    pub name: String,
    pub options: Options,
}

/// A `reserved` or `extensions` statement.
#[derive(Clone, Default)]
pub struct Reservation {
    /// The first and the last number of each range. `max` is `i32::MAX`.
    pub ranges: Vec<(i32, i32)>,
    pub names: Vec<String>,
    pub options: Options,
}

/// An `enum`.
#[derive(Clone)]
pub struct Enum {
    pub name: String,
    pub options: Options,
    pub reserved: Vec<Reservation>,
    pub values: Vec<EnumValue>,
}

/// A constant of an enum.
#[derive(Clone)]
pub struct EnumValue {
    pub name: String,
    pub number: i32,
    pub options: Options,
}

/// A `service`.
#[derive(Clone)]
pub struct Service {
    pub name: String,
    pub options: Options,
    pub methods: Vec<Method>,
}

/// An `rpc`.
#[derive(Clone)]
pub struct Method {
    pub name: String,
    pub input: TypeName,
    pub output: TypeName,
    pub client_streaming: bool,
    pub server_streaming: bool,
    pub options: Options,
}

/// Gets a declaration's options, their message type in `descriptor.proto`, and the scope of their names.
type OptionsVisitor<'a> = dyn FnMut(&mut Options, &str, &str) -> Result<(), Error> + 'a;

impl File {
    pub fn is_proto3(&self) -> bool {
        self.syntax == Some("proto3")
    }

    pub fn visit_options(&mut self, visit: &mut OptionsVisitor) -> Result<(), Error> {
        for service in &mut self.services {
            visit(&mut service.options, "ServiceOptions", &self.package.name)?;
            for method in &mut service.methods {
                visit(&mut method.options, "MethodOptions", &self.package.name)?;
            }
        }
        self.package.visit_options("FileOptions", visit)
    }
}

impl Message {
    /// Whether this is the message that `field` would declare if it were written as a `map`.
    pub fn is_entry_of(&self, field: &Field) -> bool {
        self.is_valid_map_entry()
            && (field.label, field.kind) == (Some(Label::Repeated), Type::Message)
            && field.type_name.as_ref().is_some_and(|name| name.full == self.full_name)
            && self.name == camel_case(&format!("_{}_entry", field.name))
    }

    pub fn is_valid_map_entry(&self) -> bool {
        let [key, value] = &self.fields[..] else { return false };
        self.map_entry
            && (key.number, value.number) == (1, 2)
            && key.type_name.is_none()
            && !matches!(key.kind, Type::Double | Type::Float | Type::Bytes)
            && self.messages.is_empty()
            && self.enums.is_empty()
            && self.extensions.is_empty()
    }

    /// The fields of each oneof.
    pub fn oneof_fields(&self) -> Vec<Vec<&Field>> {
        let mut members = vec![Vec::new(); self.oneofs.len()];
        for field in &self.fields {
            if let Some(oneof) = field.oneof {
                members[oneof].push(field);
            }
        }
        members
    }

    fn visit_options(&mut self, own_type: &str, visit: &mut OptionsVisitor) -> Result<(), Error> {
        let scope = &self.full_name;
        visit(&mut self.options, own_type, scope)?;
        for field in self.fields.iter_mut().chain(&mut self.extensions) {
            visit(&mut field.options, "FieldOptions", scope)?;
        }
        for oneof in &mut self.oneofs {
            visit(&mut oneof.options, "OneofOptions", scope)?;
        }
        for enumeration in &mut self.enums {
            visit(&mut enumeration.options, "EnumOptions", scope)?;
            for value in &mut enumeration.values {
                visit(&mut value.options, "EnumValueOptions", scope)?;
            }
        }
        for nested in &mut self.messages {
            nested.visit_options("MessageOptions", visit)?;
        }
        Ok(())
    }
}

impl Field {
    pub fn written_type(&self) -> String {
        self.type_name
            .as_ref()
            .map_or_else(|| keyword(self.kind), |name| name.written.clone())
    }
}

impl TypeName {
    pub fn last_part(&self) -> &str {
        self.written.rsplit('.').next().unwrap_or_default()
    }

    pub fn qualified(&self) -> String {
        match self.id {
            Some(_) => format!(".{}", self.full),
            None => self.written.clone(),
        }
    }
}

pub fn keyword(kind: Type) -> String {
    kind.as_str_name()["TYPE_".len()..].to_ascii_lowercase()
}

pub fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() {
        name.into()
    } else {
        format!("{scope}.{name}")
    }
}

/// The name that a field has in JSON by default.
pub fn camel_case(name: &str) -> String {
    let mut result = String::new();
    let mut after_underscore = false;
    for letter in name.chars() {
        if letter != '_' {
            result.push(if after_underscore {
                letter.to_ascii_uppercase()
            } else {
                letter
            });
        }
        after_underscore = letter == '_';
    }
    result
}
