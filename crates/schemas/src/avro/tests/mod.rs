//! Schemas and expected texts are written with `'` in place of `"`.

mod compatibility;
mod decoding;
mod encoding;
mod limits;
mod logical;
mod parsing;

use crate::{Budget, Dependency, Direction, Error, Format, Incompatibility, Origin, Schema, Source};

fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse(text: &str, dependencies: &[&str], origin: Origin) -> Result<Schema, Error> {
    let texts: Vec<_> = dependencies.iter().map(|text| json(text)).collect();
    let dependencies: Vec<_> = texts.iter().map(|text| Dependency { name: "other", text }).collect();
    let source = Source {
        text: &json(text),
        dependencies: &dependencies,
        origin,
    };
    Schema::parse(Format::Avro, source, &Budget::default())
}

fn schema(text: &str) -> Schema {
    parse(text, &[], Origin::New).unwrap()
}

fn reasons(reader: &str, writer: &str) -> Result<Vec<Incompatibility>, Error> {
    schema(reader).compare(&schema(writer), Direction::Backward, &Budget::default())
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

/// A record with the single field `a`. More attributes of the field may follow the type.
fn holder(name: &str, schema: &str) -> String {
    record(name, &format!("{{'name':'a','type':{schema}}}"))
}
