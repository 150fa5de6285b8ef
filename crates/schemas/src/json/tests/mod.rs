//! The schemas in these tests have single quotes, and `STR`, `INT`, `NUM`, `NULL` and `CLOSED` as abbreviations.

mod compatibility;
mod encoding;
mod limits;
mod parsing;

use crate::{Budget, Dependency, Direction, Error, Format, Incompatibility, Origin, Schema, Source};

fn expand(text: &str) -> String {
    text.replace("STR", "{'type':'string'}")
        .replace("INT", "{'type':'integer'}")
        .replace("NUM", "{'type':'number'}")
        .replace("NULL", "{'type':'null'}")
        .replace("CLOSED", "'additionalProperties':false")
        .replace('\'', "\"")
}

fn parse_with(text: &str, dependencies: &[Dependency], origin: Origin) -> Result<Schema, Error> {
    Schema::parse(
        Format::Json,
        Source {
            text: &expand(text),
            dependencies,
            origin,
        },
        &Budget::default(),
    )
}

fn parse(text: &str) -> Result<Schema, Error> {
    parse_with(text, &[], Origin::New)
}

fn compare(old: &str, new: &str) -> Result<Vec<Incompatibility>, Error> {
    parse(new)?.compare(&parse(old)?, Direction::Backward, &Budget::default())
}
