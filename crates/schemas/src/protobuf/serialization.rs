//! Encodes a syntax tree as a `FileDescriptorProto`, for `format=serialized`.
//!
//! As in Confluent's registry, the file is called "default", and labels and type names are as they were written.

use super::tree::{Enum, Field, File, ImportKind, Label, MAX_FIELD_NUMBER, Message, Reservation, Service, TypeName};
use super::wire::Encoder;
use super::{scalar, tags};
use std::collections::HashSet;

pub fn serialize(file: &File) -> Vec<u8> {
    use tags::file as tag;
    let package = &file.package;
    // Clients refuse a descriptor that imports a file twice.
    let mut seen = HashSet::new();
    let imports: Vec<_> = file.imports.iter().filter(|import| seen.insert(&import.path)).collect();
    let mut out = named("default");
    out.unless_empty(tag::PACKAGE, package.name.as_bytes());
    for import in &imports {
        out.string(tag::DEPENDENCY, &import.path);
    }
    for message in &package.messages {
        out.bytes(tag::MESSAGE_TYPE, &encode_message(message, file.is_proto3()));
    }
    for enumeration in &package.enums {
        out.bytes(tag::ENUM_TYPE, &encode_enum(enumeration));
    }
    for service in &file.services {
        out.bytes(tag::SERVICE, &encode_service(service));
    }
    for field in &package.extensions {
        out.bytes(tag::EXTENSION, &encode_field(field, None, file.is_proto3()));
    }
    out.unless_empty(tag::OPTIONS, &package.options.encoded);
    for (index, import) in (0..).zip(imports) {
        match import.kind {
            ImportKind::Plain => {}
            ImportKind::Public => out.int(tag::PUBLIC_DEPENDENCY, index),
            ImportKind::Weak => out.int(tag::WEAK_DEPENDENCY, index),
        }
    }
    out.unless_empty(tag::SYNTAX, file.syntax.unwrap_or_default().as_bytes());
    out.0
}

fn encode_message(message: &Message, proto3: bool) -> Vec<u8> {
    use tags::message as tag;
    let mut out = named(&message.name);
    let mut optional = Vec::new();
    for field in &message.fields {
        let mut oneof = field.oneof;
        if proto3 && field.label == Some(Label::Optional) {
            oneof = Some(message.oneofs.len() + optional.len());
            optional.push(field);
        }
        out.bytes(tag::FIELD, &encode_field(field, oneof, proto3));
    }
    for nested in &message.messages {
        out.bytes(tag::NESTED_TYPE, &encode_message(nested, proto3));
    }
    for enumeration in &message.enums {
        out.bytes(tag::ENUM_TYPE, &encode_enum(enumeration));
    }
    let past_last = |last: i32| last.min(MAX_FIELD_NUMBER) + 1;
    add_ranges(&mut out, tag::EXTENSION_RANGE, &message.extension_ranges, past_last);
    for field in &message.extensions {
        out.bytes(tag::EXTENSION, &encode_field(field, None, proto3));
    }
    let mut options = Encoder(message.options.encoded.clone());
    if message.map_entry && message.implicit {
        options.int(tags::options::MAP_ENTRY, 1);
    }
    out.unless_empty(tag::OPTIONS, &options.0);
    add_oneofs(&mut out, message, &optional);
    add_ranges(&mut out, tag::RESERVED_RANGE, &message.reserved, past_last);
    add_names(&mut out, tag::RESERVED_NAME, &message.reserved);
    out.0
}

/// Each `optional` field of proto3 gets a oneof of its own, after the declared ones.
fn add_oneofs(out: &mut Encoder, message: &Message, optional: &[&Field]) {
    let mut taken: HashSet<_> = message.fields.iter().map(|field| field.name.clone()).collect();
    for oneof in &message.oneofs {
        taken.insert(oneof.name.clone());
        let mut encoded = named(&oneof.name);
        encoded.unless_empty(tags::oneof::OPTIONS, &oneof.options.encoded);
        out.bytes(tags::message::ONEOF_DECL, &encoded.0);
    }
    let mut conflicts = 0;
    for field in optional {
        let mut name = format!("_{}", field.name);
        while !taken.insert(name.clone()) {
            conflicts += 1;
            name = format!("X_{conflicts}");
        }
        out.bytes(tags::message::ONEOF_DECL, &named(&name).0);
    }
}

fn encode_field(field: &Field, oneof: Option<usize>, proto3: bool) -> Vec<u8> {
    use tags::field as tag;
    let mut out = named(&field.name);
    if let Some(extendee) = &field.extendee {
        out.string(tag::EXTENDEE, &complete(extendee));
    }
    out.int(tag::NUMBER, field.number);
    if let Some(label) = field.label {
        out.int(tag::LABEL, label as i32);
    }
    out.int(tag::TYPE, field.kind as i32);
    match &field.type_name {
        Some(name) if name.imported => out.string(tag::TYPE_NAME, &complete(name)),
        Some(name) => out.string(tag::TYPE_NAME, &name.written),
        None => {}
    }
    if let Some(default) = field
        .default
        .as_ref()
        .and_then(|value| scalar::encode_default(field.kind, value))
        && !proto3
    {
        out.string(tag::DEFAULT_VALUE, &default);
    }
    out.unless_empty(tag::OPTIONS, &field.options.encoded);
    if let Some(oneof) = oneof {
        out.int(tag::ONEOF_INDEX, oneof as i32);
    }
    if let Some(name) = &field.json_name {
        out.string(tag::JSON_NAME, name);
    }
    if proto3 && field.label == Some(Label::Optional) {
        out.int(tag::PROTO3_OPTIONAL, 1);
    }
    out.0
}

/// Confluent's JavaScript client resolves a relative name only for a field whose type is in the same file.
fn complete(name: &TypeName) -> String {
    if name.written == name.full {
        name.written.clone()
    } else {
        name.qualified()
    }
}

fn encode_enum(enumeration: &Enum) -> Vec<u8> {
    use tags::enumeration as tag;
    let mut out = named(&enumeration.name);
    for value in &enumeration.values {
        let mut encoded = named(&value.name);
        encoded.int(tags::enum_value::NUMBER, value.number);
        encoded.unless_empty(tags::enum_value::OPTIONS, &value.options.encoded);
        out.bytes(tag::VALUE, &encoded.0);
    }
    out.unless_empty(tag::OPTIONS, &enumeration.options.encoded);
    add_ranges(&mut out, tag::RESERVED_RANGE, &enumeration.reserved, |last| last);
    add_names(&mut out, tag::RESERVED_NAME, &enumeration.reserved);
    out.0
}

fn encode_service(service: &Service) -> Vec<u8> {
    let mut out = named(&service.name);
    for method in &service.methods {
        let mut encoded = named(&method.name);
        encoded.string(tags::method::INPUT_TYPE, &complete(&method.input));
        encoded.string(tags::method::OUTPUT_TYPE, &complete(&method.output));
        encoded.unless_empty(tags::method::OPTIONS, &method.options.encoded);
        if method.client_streaming {
            encoded.int(tags::method::CLIENT_STREAMING, 1);
        }
        if method.server_streaming {
            encoded.int(tags::method::SERVER_STREAMING, 1);
        }
        out.bytes(tags::service::METHOD, &encoded.0);
    }
    out.unless_empty(tags::service::OPTIONS, &service.options.encoded);
    out.0
}

fn add_ranges(out: &mut Encoder, tag: i32, statements: &[Reservation], end: fn(i32) -> i32) {
    for &(first, last) in statements.iter().flat_map(|statement| &statement.ranges) {
        let mut range = Encoder::default();
        range.int(tags::range::START, first);
        range.int(tags::range::END, end(last));
        out.bytes(tag, &range.0);
    }
}

fn add_names(out: &mut Encoder, tag: i32, statements: &[Reservation]) {
    for name in statements.iter().flat_map(|statement| &statement.names) {
        out.string(tag, name);
    }
}

fn named(name: &str) -> Encoder {
    let mut encoder = Encoder::default();
    encoder.string(tags::NAME, name);
    encoder
}
