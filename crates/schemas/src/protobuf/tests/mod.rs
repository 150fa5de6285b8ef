mod compatibility;
mod encoding;
mod limits;
mod parsing;
mod printing;
mod records;

use super::wire::Encoder;
use crate::{Budget, Dependency, Error, Format, Origin, Schema, Source};

/// Each text is in its printed form. The descriptors are what `protoc` makes of them.
const PROTO2: (&str, &str) = (include_str!("proto2.proto"), include_str!("proto2.base64"));
const PROTO3: (&str, &str) = (include_str!("proto3.proto"), include_str!("proto3.base64"));

fn parse(text: &str, references: &[(&str, &str)], origin: Origin) -> Result<Schema, Error> {
    let dependencies = &Vec::from_iter(references.iter().map(|&(name, text)| Dependency { name, text }));
    Schema::parse(
        Format::Protobuf,
        Source {
            text,
            dependencies,
            origin,
        },
        &Budget::default(),
    )
}

fn schema(text: &str) -> Schema {
    parse(text, &[], Origin::New).unwrap_or_else(|error| panic!("{error}: {text:.300}"))
}

fn proto3(body: &str) -> String {
    format!("syntax = \"proto3\"; {body}")
}

fn serialized(schema: &Schema) -> String {
    schema.in_other_form().unwrap()
}

fn delimited(number: i32, bytes: &[u8]) -> Vec<u8> {
    let mut encoder = Encoder::default();
    encoder.bytes(number, bytes);
    encoder.0
}
