//! The responses of the control API.

use crate::error::Error;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::fmt::Display;

/// The JSON text of a successful call, or why it has failed.
pub type Answer = Result<String, Refusal>;

pub fn to_json(body: &impl Serialize) -> Answer {
    serde_json::to_string(body).map_err(|error| Refusal::new(500, error.to_string()))
}

/// Why a call fails.
#[derive(Debug, Serialize)]
pub struct Refusal {
    #[serde(skip)]
    status: u16,
    error: String,
    /// What helps to find the cause, such as the state of a group.
    #[serde(flatten)]
    details: Map<String, Value>,
}

impl Refusal {
    pub fn new(status: u16, message: impl Into<String>) -> Refusal {
        Refusal {
            status,
            error: message.into(),
            details: Map::new(),
        }
    }

    /// `field` is a path such as `match.topic`, and `problem` continues the sentence.
    pub fn invalid(field: &str, problem: impl Display) -> Refusal {
        Refusal::new(400, format!("{field} {problem}")).with("field", field)
    }

    pub fn with(mut self, name: &str, detail: impl Serialize) -> Refusal {
        self.details.insert(name.to_owned(), json!(detail));
        self
    }

    pub fn into_response(self) -> (u16, String) {
        (self.status, to_json(&self).unwrap_or_default())
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        let status = match error {
            Error::Option(_) => 400,
            Error::NotFound(_) => 404,
            Error::Conflict(_) | Error::Fixture { .. } => 409,
            Error::Timeout(_) => 504,
            _ => 500,
        };
        Refusal::new(status, error.to_string())
    }
}
