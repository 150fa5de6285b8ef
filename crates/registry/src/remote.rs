//! Decodes records with the schemas of a registry at some URL, which may also be Confluent's. The calls block.

use crate::error::{ApiError, Code, Result};
use crate::model::content::{Content, Guid, Reference};
use crate::model::fields::{self, Fields};
use crate::model::references::parse_stored;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_client::hosting::{EncodedPart, SchemaId};
use ottla_config::{ConfigError, Properties};
use ottla_http::client as http_client;
use ottla_schemas::{Budget, Schema};
use ottla_security::tls::client_security;
use ottla_system::locks::Mutex;
use ottla_text::percent;
use ottla_tls::Security;
use std::collections::BTreeMap;
use std::sync::Arc;

const MAX_CACHED_SCHEMAS: usize = 1_000;

/// Why a key or value is not shown as JSON.
pub enum DecodeError {
    /// Its schema is unknown, or it does not fit. It may just happen to start like a serializer's output.
    Record(String),
    /// The registry does not answer, or refuses the user.
    Registry(String),
}

/// A client of a registry.
pub struct Decoder {
    servers: Vec<Server>,
    schemas: Mutex<BTreeMap<SchemaId, Result<Arc<Schema>>>>,
}

struct Server {
    security: Security,
    /// The URL without its scheme and its user.
    address: String,
    authorization: Option<String>,
}

impl Decoder {
    /// `urls` are separated by commas. The properties have the same names as in Confluent's clients.
    pub fn new(urls: &str, properties: &Properties) -> Result<Decoder, ConfigError> {
        let mut settings = properties.clone();
        for (key, value) in properties {
            settings.extend(
                key.strip_prefix("schema.registry.")
                    .map(|key| (key.to_owned(), value.clone())),
            );
        }
        settings.insert("security.protocol".into(), "SSL".into());
        let servers = urls.split(',').map(|url| Server::new(url.trim(), &settings));
        Ok(Decoder {
            servers: servers.collect::<Result<_, _>>()?,
            schemas: Mutex::default(),
        })
    }

    pub fn decode(&self, part: &EncodedPart) -> Result<String, DecodeError> {
        let cached = self.schemas.lock().get(&part.schema).cloned();
        let schema = match cached.unwrap_or_else(|| self.load(part.schema)) {
            Err(ApiError {
                code: Code::StoreFailed,
                message,
            }) => return Err(DecodeError::Registry(message)),
            schema => schema,
        };
        let mut schemas = self.schemas.lock();
        if schemas.len() >= MAX_CACHED_SCHEMAS {
            schemas.clear();
        }
        match schemas.entry(part.schema).or_insert(schema) {
            Ok(schema) => schema
                .decode(&part.payload)
                .map_err(|error| DecodeError::Record(error.to_string())),
            Err(error) => Err(DecodeError::Record(error.message.clone())),
        }
    }

    fn load(&self, id: SchemaId) -> Result<Arc<Schema>> {
        let content = self.get(&match id {
            SchemaId::Number(id) => format!("/schemas/ids/{id}"),
            SchemaId::Guid(guid) => format!("/schemas/guids/{}", Guid(guid)),
        })?;
        let find = |Reference { subject, version, .. }: &Reference| {
            self.get(&format!(
                "/subjects/{}/versions/{version}?deleted=true",
                percent::encode(subject)
            ))
        };
        parse_stored(&content, &find, &Budget::default()).map(Arc::new)
    }

    /// Asks one server after the other, until one knows the answer.
    fn get(&self, path: &str) -> Result<Arc<Content>> {
        let mut failures = Vec::new();
        for Server {
            security,
            address,
            authorization,
        } in &self.servers
        {
            let response = http_client::send(
                security,
                "GET",
                &format!("{address}{path}"),
                authorization.as_deref(),
                "",
            );
            let reason = match response.map(|response| (response.status, fields::parse(response.text.as_bytes()))) {
                Ok((200, Ok(body))) => return Content::read(&body).map(Arc::new),
                Ok((404, Ok(body))) => return Err(Code::NoSuchSchema.because(body.text("message")?.unwrap_or(path))),
                Ok((status, Ok(body))) => format!("status {status}: {}", body.text("message")?.unwrap_or_default()),
                Ok((status, Err(_))) => format!("status {status}, without JSON"),
                Err(error) => error.to_string(),
            };
            failures.push(format!("the schema registry at {address} fails: {reason}"));
        }
        Err(Code::StoreFailed.because(failures.join("; ")))
    }
}

impl Server {
    fn new(url: &str, settings: &Properties) -> Result<Server, ConfigError> {
        let (security, rest) = match url.split_once("://").unwrap_or(("http", url)) {
            ("http", rest) => (Security::None, rest),
            ("https", rest) => (client_security(settings)?, rest),
            _ => {
                return Err(ConfigError::Invalid(
                    "The URL of a schema registry must start with http:// or https://".into(),
                ));
            }
        };
        let (login, address) = match rest.rsplit_once('@') {
            Some((login, address)) => (percent::decode_strictly(login), address),
            None => (settings.get("basic.auth.user.info").cloned(), rest),
        };
        let token = settings.get("bearer.auth.token").map(|token| format!("Bearer {token}"));
        Ok(Server {
            security,
            address: address.trim_end_matches('/').to_owned(),
            authorization: login.map(|login| format!("Basic {}", STANDARD.encode(login))).or(token),
        })
    }
}
