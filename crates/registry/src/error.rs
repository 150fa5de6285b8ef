//! The errors of the REST API.

use serde_json::json;

/// Confluent's error codes. The first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    BadRequest = 400,
    NoSuchPath = 404,
    MethodNotAllowed = 405,
    Unprocessable = 422,
    Busy = 429,
    Denied = 40301,
    NoSuchSubject = 40401,
    NoSuchVersion = 40402,
    NoSuchSchema = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoSubjectConfig = 40408,
    NoSubjectMode = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    StillReferenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    StoreFailed = 50001,
    WriteTimedOut = 50002,
}

impl Code {
    pub fn because(self, message: impl Into<String>) -> ApiError {
        ApiError {
            code: self,
            message: message.into(),
        }
    }
}

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    pub code: Code,
    pub message: String,
}

pub type Result<T, E = ApiError> = std::result::Result<T, E>;

impl ApiError {
    pub fn unsupported(feature: &str) -> ApiError {
        Code::NotPermitted.because(format!("{feature} are not supported by this schema registry"))
    }

    pub fn status(&self) -> u16 {
        let code = self.code as u16;
        if code < 1000 { code } else { code / 100 }
    }

    pub fn body(&self) -> String {
        json!({"error_code": self.code as u16, "message": self.message}).to_string()
    }
}

impl From<ottla_schemas::Error> for ApiError {
    fn from(error: ottla_schemas::Error) -> ApiError {
        Code::InvalidSchema.because(format!("Invalid schema: {error}"))
    }
}
