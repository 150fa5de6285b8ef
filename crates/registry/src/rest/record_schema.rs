//! Schemas for the page and the tools, which turn records into JSON and back.

use crate::error::{ApiError, Code, Result};
use crate::model::state::State;
use crate::rest::call::Call;
use crate::rest::query::Query;
use crate::rest::reads;
use ottla_client::hosting::{Caller, RecordSchema, SchemaError, SchemaName};
use ottla_schemas::{Budget, Schema};
use std::sync::Arc;

pub struct ParsedVersion {
    pub id: i32,
    pub subject: String,
    pub number: i32,
    pub schema: Schema,
}

pub fn find(name: &SchemaName, state: &State, caller: &dyn Caller, budget: &Budget) -> Result<Arc<dyn RecordSchema>> {
    let call = Call {
        state,
        budget,
        caller,
        query: &Query::default(),
        body: &[],
    };
    let version = match name {
        SchemaName::Id(id) => reads::find(&call, *id)?,
        SchemaName::Subject(subject, number) => call.version(subject, &number.unwrap_or(-1).to_string())?,
    };
    Ok(Arc::new(ParsedVersion {
        id: version.id,
        subject: version.subject.to_string(),
        number: version.number,
        schema: call.parse(version)?,
    }))
}

impl RecordSchema for ParsedVersion {
    fn origin(&self) -> (&str, i32) {
        (&self.subject, self.number)
    }

    fn text_bytes(&self) -> usize {
        self.schema.text_bytes()
    }

    fn wraps_unions(&self) -> bool {
        self.schema.is_avro()
    }

    fn decode(&self, payload: &[u8]) -> Result<String, String> {
        let decoded = self.schema.decode_within(payload, &Budget::for_record(payload.len()));
        decoded.map_err(|error| format!("It cannot be read with schema {}: {error}", self.id))
    }

    fn decode_all_fields(&self, payload: &[u8]) -> Option<String> {
        self.schema
            .decode_all_fields(payload, &Budget::for_record(payload.len()))
    }

    fn decode_unwrapped(&self, payload: &[u8]) -> Option<String> {
        self.schema
            .decode_unwrapped(payload, &Budget::for_record(payload.len()))
    }

    fn message_of(&self, payload: &[u8]) -> Option<&str> {
        self.schema.message_of(payload)
    }

    fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, String> {
        let payload = self.schema.encode(json, message, &Budget::default());
        let payload =
            payload.map_err(|error| format!("does not match version {} of {}: {error}", self.number, self.subject))?;
        Ok([&[0], &self.id.to_be_bytes()[..], &payload].concat())
    }
}

impl From<ApiError> for SchemaError {
    fn from(error: ApiError) -> SchemaError {
        match error.code {
            Code::StoreFailed | Code::Busy => SchemaError::Unavailable(error.message),
            _ => SchemaError::Missing(error.message),
        }
    }
}
