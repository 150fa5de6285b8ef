//! Describes the table of `types.rs` to `prost_reflect`, which encodes records.
//!
//! The library gets only what decides the encoding: a flat list of numbered types, with extensions as plain fields. So
//! it never sees the imports, options and reserved ranges on which it could recurse or take quadratic time.

use super::invalid;
use super::record::{Form, form};
use super::tree::{Label, Type};
use super::types::{Definition, Member, Types};
use crate::Error;
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    OneofDescriptorProto,
};

/// Under its real name, the library would refuse an `Any` whose content has a type that the schema does not import.
pub const ANY: &str = "Any";
/// A schema cannot redefine the types of these files, because the library relies on their fields.
const WELL_KNOWN_FILES: [&str; 5] = ["duration", "field_mask", "struct", "timestamp", "wrappers"];

pub fn build(types: &Types) -> Result<DescriptorPool, Error> {
    let mut files: Vec<_> = WELL_KNOWN_FILES
        .iter()
        .filter_map(|name| DescriptorPool::global().get_file_by_name(&format!("google/protobuf/{name}.proto")))
        .map(|file| file.file_descriptor_proto().clone())
        .collect();
    let mut messages = Vec::new();
    for (id, definition) in types.definitions.iter().enumerate() {
        if definition.is_enum {
            files.push(enum_file(id, definition));
        } else if matches!(form(definition), Form::Object | Form::Any) {
            messages.push(message(types, id));
        }
    }
    files.push(FileDescriptorProto {
        name: Some("messages".into()),
        syntax: Some("proto3".into()),
        dependency: files.iter().map(|file| file.name().into()).collect(),
        message_type: messages,
        ..Default::default()
    });
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(files)
        .map_err(|error| invalid(&format!("the schema cannot be used for writing: {error}")))?;
    Ok(pool)
}

/// The full name of a type in the pool.
pub fn name(types: &Types, id: usize) -> String {
    let definition = &types.definitions[id];
    match form(definition) {
        _ if definition.is_enum && definition.name == "google.protobuf.NullValue" => definition.name.clone(),
        _ if definition.is_enum => format!("T{id}.Enum_"),
        Form::Object => format!("T{id}"),
        Form::Any => ANY.into(),
        _ => definition.name.clone(),
    }
}

/// Each enum gets a package of its own, because its values are names in that package.
fn enum_file(id: usize, definition: &Definition) -> FileDescriptorProto {
    let values = definition
        .numbers
        .iter()
        .map(|(name, &number)| EnumValueDescriptorProto {
            name: Some(name.clone()),
            number: Some(number),
            options: None,
        });
    let mut enumeration = EnumDescriptorProto {
        name: Some("Enum_".into()),
        value: values.collect(),
        ..Default::default()
    };
    // The library takes the first value for the zero that proto3 omits.
    enumeration.value.sort_by_key(|value| value.number() as u32);
    enumeration.options.get_or_insert_default().allow_alias = Some(true);
    FileDescriptorProto {
        name: Some(id.to_string()),
        package: Some(format!("T{id}")),
        enum_type: vec![enumeration],
        ..Default::default()
    }
}

fn message(types: &Types, id: usize) -> DescriptorProto {
    let definition = &types.definitions[id];
    let members = definition.members.values().filter(|member| is_resolved(member));
    let oneofs = definition.oneofs.iter().map(|name| OneofDescriptorProto {
        name: Some(name.clone()),
        options: None,
    });
    let mut message = DescriptorProto {
        name: Some(name(types, id)),
        field: members.map(|member| field(types, definition, member)).collect(),
        oneof_decl: oneofs.collect(),
        ..Default::default()
    };
    if definition.map_entry && has_key_and_value(definition) {
        message.options.get_or_insert_default().map_entry = Some(true);
    }
    message
}

fn field(types: &Types, owner: &Definition, member: &Member) -> FieldDescriptorProto {
    let name_in_owner = if member.is_extension {
        &member.json_name
    } else {
        &member.name
    };
    let mut field = FieldDescriptorProto {
        name: Some(name_in_owner.clone()),
        json_name: Some(member.json_name.clone()),
        number: Some(member.number),
        label: Some(member.label.unwrap_or(Label::Optional).into()),
        r#type: Some(member.kind.into()),
        type_name: member.type_id.map(|id| format!(".{}", name(types, id))),
        oneof_index: member.oneof.map(|index| index as i32),
        // This makes the library write a zero. Google's libraries also do so in the entries of maps.
        proto3_optional: Some(!member.is_repeated() && (owner.map_entry || !member.omits_zero())),
        ..Default::default()
    };
    if member.is_repeated() {
        field.options.get_or_insert_default().packed = Some(member.is_packed);
    }
    field
}

/// A stored schema may lack an import. Its other fields can still be written.
fn is_resolved(member: &Member) -> bool {
    member.type_id.is_some() == (member.is_message() || member.kind == Type::Enum)
}

/// A stored schema may call any message a map entry, and the library would panic.
fn has_key_and_value(entry: &Definition) -> bool {
    let part = |number| {
        entry
            .members
            .get(&number)
            .filter(|part| is_resolved(part) && !part.is_repeated())
    };
    let is_key = |key: &Member| key.type_id.is_none() && !matches!(key.kind, Type::Double | Type::Float | Type::Bytes);
    part(1).is_some_and(is_key) && part(2).is_some()
}
