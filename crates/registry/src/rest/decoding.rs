//! Turns the keys and values on one page of messages into JSON.

use crate::error::{Code, Result};
use crate::model::state::{State, Version};
use crate::rest::call::Call;
use crate::rest::query::Query;
use crate::rest::reads;
use ottla_client::hosting::{Caller, DecodeError, DecodedPart, EncodedPart};
use ottla_schemas::{Budget, Schema};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The parts of one page, and who wants to see them.
pub struct Decoding {
    pub parts: Vec<EncodedPart>,
    pub max_bytes: usize,
    pub caller: Arc<dyn Caller>,
}

impl Decoding {
    pub fn run(&self, state: &State, budget: &Budget) -> Vec<Result<DecodedPart, DecodeError>> {
        let call = Call {
            state,
            budget,
            caller: &*self.caller,
            query: &Query::default(),
            body: &[],
        };
        let mut results = Vec::from_iter(self.parts.iter().map(|_| Err(DecodeError(String::new()))));
        // Each schema is parsed once, and only one is in memory at a time.
        for id in BTreeSet::from_iter(self.parts.iter().map(|part| part.schema)) {
            let found = reads::find(&call, id).and_then(|version| Ok((version, call.parse(version)?)));
            for (part, result) in self
                .parts
                .iter()
                .zip(&mut results)
                .filter(|(part, _)| part.schema == id)
            {
                let found = found.as_ref().map_err(Clone::clone);
                let decoded = found.and_then(|(version, schema)| self.decode(part, version, schema, budget));
                *result = decoded.map_err(|error| DecodeError(error.message));
            }
        }
        results
    }

    fn decode(&self, part: &EncodedPart, version: &Version, schema: &Schema, budget: &Budget) -> Result<DecodedPart> {
        let decoded = schema.decode_within(&part.payload, budget);
        let json = decoded.map_err(|error| {
            Code::Unprocessable.because(format!("It cannot be read with schema {}: {error}", version.id))
        })?;
        let end = (0..=self.max_bytes.min(json.len())).rfind(|end| json.is_char_boundary(*end));
        Ok(DecodedPart {
            json: json[..end.unwrap_or(0)].to_owned(),
            is_cut: json.len() > self.max_bytes,
            subject: version.subject.to_string(),
            version: version.number,
        })
    }
}
