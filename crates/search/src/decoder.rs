//! Turns the output of Confluent's serializers into JSON.

use ottla_client::client::failure::ClientError;
use ottla_client::hosting::{BoxFuture, EncodedPart, FoundSchema, RecordSchema, SchemaError, SchemaId, SchemaName};
use std::collections::BTreeMap;
use std::sync::Arc;

const MAX_CACHED_SCHEMAS: usize = 100;

/// A registry, as one user sees it.
pub trait SchemaSource: Send + Sync {
    fn find(&self, name: SchemaName) -> BoxFuture<'_, FoundSchema>;
}

/// The latest answers of a registry.
#[derive(Default)]
pub struct SchemaCache(BTreeMap<SchemaId, FoundSchema>);

impl SchemaCache {
    pub fn get(&self, id: SchemaId) -> Option<FoundSchema> {
        self.0.get(&id).cloned()
    }

    pub fn insert(&mut self, id: SchemaId, found: FoundSchema) -> FoundSchema {
        if self.0.len() >= MAX_CACHED_SCHEMAS {
            self.0.clear();
        }
        if !matches!(found, Err(SchemaError::Unavailable(_))) {
            self.0.insert(id, found.clone());
        }
        found
    }
}

/// What a schema has made of a key or value.
#[derive(Default)]
pub enum Decoded {
    /// It names no schema.
    #[default]
    Plain,
    Json(String, Arc<dyn RecordSchema>),
    /// It seems to name one, but there is no registry.
    NoRegistry,
    /// Its schema is unknown, or it does not fit. It may just happen to start like a serializer's output.
    Failed(String),
}

impl Decoded {
    pub fn json(&self) -> Option<&str> {
        match self {
            Decoded::Json(json, _) => Some(json),
            _ => None,
        }
    }
}

/// A registry, if there is one, with a cache.
pub struct Decoder<'a> {
    source: Option<&'a dyn SchemaSource>,
    cache: SchemaCache,
}

impl<'a> Decoder<'a> {
    pub fn new(source: Option<&'a impl SchemaSource>) -> Decoder<'a> {
        Decoder {
            source: source.map(|source| source as _),
            cache: SchemaCache::default(),
        }
    }

    /// Fails only if the registry does.
    pub async fn decode(&mut self, part: Option<EncodedPart>) -> Result<Decoded, ClientError> {
        // Small numbers in binary begin like the id 0.
        let Some(part) = part.filter(|part| part.schema != SchemaId::Number(0)) else {
            return Ok(Decoded::Plain);
        };
        let Some(source) = self.source else {
            return Ok(Decoded::NoRegistry);
        };
        let found = match self.cache.get(part.schema) {
            Some(found) => found,
            None => self
                .cache
                .insert(part.schema, source.find(SchemaName::Id(part.schema)).await),
        };
        match found {
            Ok(schema) => Ok(schema
                .decode(&part.payload)
                .map_or_else(Decoded::Failed, |json| Decoded::Json(json, schema))),
            Err(SchemaError::Missing(reason)) => Ok(Decoded::Failed(reason)),
            Err(SchemaError::Unavailable(reason)) => Err(ClientError::general(&reason)),
        }
    }
}
