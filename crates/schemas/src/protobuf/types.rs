//! The table of the messages and enums that a file and its imports declare.
//!
//! `prost_reflect::DescriptorPool` does not serve here: it refuses schemas that other registries have stored, and
//! some of its checks take quadratic time.

use super::tree::{Field, File, Label, Message, Type, TypeName, camel_case, join};
use super::{Allowance, MAX_NAME_BYTES, at_most, wire};
use crate::Error;
use std::collections::{BTreeMap, HashMap};

/// All types of a schema. They refer to each other by their index in `definitions`.
#[derive(Default)]
pub struct Types {
    pub definitions: Vec<Definition>,
    ids: HashMap<String, usize>,
}

/// A message or an enum.
#[derive(Default)]
pub struct Definition {
    pub name: String,
    /// The index of the file that declares it. The schema's own file is 0.
    pub file: usize,
    pub is_enum: bool,
    pub map_entry: bool,
    /// The fields of a message, and its extensions.
    pub members: BTreeMap<i32, Member>,
    pub oneofs: Vec<String>,
    /// The first name of each number of an enum.
    pub values: BTreeMap<i32, String>,
    /// The numbers of the fields or the enum values, by name.
    pub numbers: HashMap<String, i32>,
    /// The numbers of the extensions, by full name.
    pub extensions: HashMap<String, i32>,
}

/// What decides how a field is encoded and named.
pub struct Member {
    /// An extension has its full name.
    pub name: String,
    pub json_name: String,
    pub number: i32,
    pub label: Option<Label>,
    pub kind: Type,
    pub type_id: Option<usize>,
    pub oneof: Option<usize>,
    pub is_extension: bool,
    /// Whether the values of a repeated field are written as one item.
    pub is_packed: bool,
}

impl Member {
    pub fn is_repeated(&self) -> bool {
        self.label == Some(Label::Repeated)
    }

    pub fn is_message(&self) -> bool {
        matches!(self.kind, Type::Message | Type::Group)
    }

    /// Whether zero means the same as no value, as in a plain field of proto3.
    pub fn omits_zero(&self) -> bool {
        self.label.is_none() && self.oneof.is_none() && !self.is_extension && !self.is_message()
    }
}

impl Types {
    /// Also resolves the type names in `files`. Of two types with the same name, the first one counts.
    pub fn link(files: &mut [File], allowance: &Allowance) -> Result<Types, Error> {
        let mut linker = Linker {
            types: Types::default(),
            file: 0,
            is_proto3: false,
            allowance,
        };
        for (index, file) in files.iter_mut().enumerate() {
            linker.file = index;
            file.package.full_name = file.package.name.clone();
            linker.declare_nested(&mut file.package)?;
        }
        for (index, file) in files.iter_mut().enumerate() {
            linker.file = index;
            linker.is_proto3 = file.is_proto3();
            linker.link_fields(&mut file.package)?;
            for method in file.services.iter_mut().flat_map(|service| &mut service.methods) {
                linker.resolve(&mut method.input, &file.package.name)?;
                linker.resolve(&mut method.output, &file.package.name)?;
            }
        }
        Ok(linker.types)
    }

    pub fn id(&self, full_name: &str) -> Option<usize> {
        self.ids.get(full_name).copied()
    }

    pub fn get(&self, id: Option<usize>) -> Option<&Definition> {
        self.definitions.get(id?)
    }

    pub fn message(&self, full_name: &str) -> Option<&Definition> {
        self.get(self.id(full_name)).filter(|found| !found.is_enum)
    }

    pub fn is_map(&self, member: &Member) -> bool {
        member.is_repeated() && self.get(member.type_id).is_some_and(|entry| entry.map_entry)
    }
}

/// Looks for a name in `scope`, and then in the scopes around it.
pub fn look_up<T: Copy>(
    names: &HashMap<String, T>,
    name: &str,
    mut scope: &str,
    allowance: &Allowance,
) -> Result<Option<T>, Error> {
    if let Some(full_name) = name.strip_prefix('.') {
        return Ok(names.get(full_name).copied());
    }
    loop {
        let candidate = join(scope, name);
        allowance.spend_on_name(&candidate)?;
        let found = names.get(&candidate).copied();
        if found.is_some() || scope.is_empty() {
            return Ok(found);
        }
        scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
    }
}

struct Linker<'a> {
    types: Types,
    file: usize,
    is_proto3: bool,
    allowance: &'a Allowance<'a>,
}

impl Linker<'_> {
    fn declare_nested(&mut self, scope: &mut Message) -> Result<(), Error> {
        for message in &mut scope.messages {
            message.full_name = self.full_name(&scope.full_name, &message.name)?;
            self.declare(Definition {
                name: message.full_name.clone(),
                map_entry: message.map_entry,
                oneofs: message.oneofs.iter().map(|oneof| oneof.name.clone()).collect(),
                ..Definition::default()
            })?;
            self.declare_nested(message)?;
        }
        for enumeration in &scope.enums {
            let name = self.full_name(&scope.full_name, &enumeration.name)?;
            let mut definition = Definition {
                name,
                is_enum: true,
                ..Definition::default()
            };
            for value in enumeration.values.iter().rev() {
                definition.values.insert(value.number, value.name.clone());
                definition.numbers.insert(value.name.clone(), value.number);
            }
            self.declare(definition)?;
        }
        Ok(())
    }

    fn declare(&mut self, mut definition: Definition) -> Result<(), Error> {
        self.allowance.spend_on_name(&definition.name)?;
        if self.types.id(&definition.name).is_none() {
            definition.file = self.file;
            self.types
                .ids
                .insert(definition.name.clone(), self.types.definitions.len());
            self.types.definitions.push(definition);
        }
        Ok(())
    }

    fn full_name(&self, scope: &str, name: &str) -> Result<String, Error> {
        let name = join(scope, name);
        // Normalizing adds a leading dot.
        at_most(MAX_NAME_BYTES, 1 + name.len(), "bytes in a name")?;
        self.allowance.spend_on_name(&name)?;
        Ok(name)
    }

    fn link_fields(&mut self, message: &mut Message) -> Result<(), Error> {
        let scope = &message.full_name;
        let own_id = self
            .types
            .id(scope)
            .filter(|&id| self.types.definitions[id].file == self.file);
        for field in &mut message.fields {
            let member = self.member(field, scope)?;
            if let Some(id) = own_id {
                let owner = &mut self.types.definitions[id];
                owner.numbers.insert(field.name.clone(), field.number);
                owner.members.insert(field.number, member);
            }
        }
        for field in &mut message.extensions {
            let name = self.full_name(scope, &field.name)?;
            let member = Member {
                json_name: format!("[{name}]"),
                name,
                is_extension: true,
                ..self.member(field, scope)?
            };
            let extendee = field.extendee.get_or_insert_default();
            self.resolve(extendee, scope)?;
            if let Some(owner) = extendee.id.map(|id| &mut self.types.definitions[id])
                && !owner.members.contains_key(&field.number)
            {
                owner.extensions.insert(member.name.clone(), field.number);
                owner.members.insert(field.number, member);
            }
        }
        for nested in &mut message.messages {
            self.link_fields(nested)?;
        }
        Ok(())
    }

    fn member(&self, field: &mut Field, scope: &str) -> Result<Member, Error> {
        let mut type_id = None;
        if let Some(name) = &mut field.type_name {
            self.resolve(name, scope)?;
            type_id = name.id;
        }
        if field.kind == Type::Message && self.types.get(type_id).is_some_and(|found| found.is_enum) {
            field.kind = Type::Enum;
        }
        Ok(Member {
            name: field.name.clone(),
            json_name: field.json_name.clone().unwrap_or_else(|| camel_case(&field.name)),
            number: field.number,
            label: field.label,
            kind: field.kind,
            type_id,
            oneof: field.oneof,
            is_extension: false,
            is_packed: wire::is_numeric(field.kind)
                && (field.options.is_true("packed") || self.is_proto3 && !field.options.is_false("packed")),
        })
    }

    fn resolve(&self, name: &mut TypeName, scope: &str) -> Result<(), Error> {
        name.id = look_up(&self.types.ids, &name.written, scope, self.allowance)?;
        if let Some(found) = self.types.get(name.id) {
            name.full = found.name.clone();
            name.imported = found.file != self.file;
        }
        Ok(())
    }
}
