//! Turns the output of Confluent's serializers into JSON.

use ottla_client::client::failure::ClientError;
use ottla_client::hosting::{BoxFuture, EncodedPart, FoundSchema, RecordSchema, SchemaError, SchemaId, SchemaName};
use std::collections::BTreeMap;
use std::sync::Arc;

const MAX_CACHED_SCHEMAS: usize = 100;
/// Limit for the texts of the cached schemas, which take about 50 MB when parsed. One larger schema is cached alone.
const MAX_CACHED_TEXT_BYTES: usize = 2 << 20;
/// A long or a UUID may begin like a schema id, which then leaves this many bytes.
const PAYLOADS_OF_NUMBERS: [usize; 2] = [3, 11];
/// After this many unknown ids, the registry is not asked about such bytes any more.
const MAX_FALSE_IDS: usize = 20;

/// A registry, as one user sees it.
pub trait SchemaSource: Send + Sync {
    fn find(&self, name: SchemaName) -> BoxFuture<'_, FoundSchema>;
}

/// The latest answers of a registry.
#[derive(Default)]
pub struct SchemaCache {
    found: BTreeMap<SchemaId, FoundSchema>,
    text_bytes: usize,
}

impl SchemaCache {
    pub fn get(&self, id: SchemaId) -> Option<FoundSchema> {
        self.found.get(&id).cloned()
    }

    pub fn insert(&mut self, id: SchemaId, found: FoundSchema) -> FoundSchema {
        let text_bytes = match &found {
            Ok(schema) => schema.text_bytes(),
            Err(SchemaError::Missing(reason)) => reason.len(),
            Err(SchemaError::Unavailable(_)) => return found,
        };
        if self.found.len() >= MAX_CACHED_SCHEMAS || self.text_bytes + text_bytes > MAX_CACHED_TEXT_BYTES {
            *self = SchemaCache::default();
        }
        self.text_bytes += text_bytes;
        self.found.insert(id, found.clone());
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
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self, Decoded::NoRegistry | Decoded::Failed(_))
    }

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
    false_ids: usize,
}

impl<'a> Decoder<'a> {
    pub fn new(source: Option<&'a impl SchemaSource>) -> Decoder<'a> {
        Decoder {
            source: source.map(|source| source as _),
            cache: SchemaCache::default(),
            false_ids: 0,
        }
    }

    /// Fails only if the registry does.
    pub async fn decode(&mut self, part: Option<EncodedPart>) -> Result<Decoded, ClientError> {
        // Small numbers in binary begin like the id 0.
        let Some(part) = part.filter(|part| part.schema != SchemaId::Number(0)) else {
            return Ok(Decoded::Plain);
        };
        let may_be_number =
            matches!(part.schema, SchemaId::Number(_)) && PAYLOADS_OF_NUMBERS.contains(&part.payload.len());
        let found = match (self.cache.get(part.schema), self.source) {
            (Some(found), _) => found,
            (None, None) => return Ok(Decoded::NoRegistry),
            _ if may_be_number && self.false_ids >= MAX_FALSE_IDS => return Ok(Decoded::Plain),
            (None, Some(source)) => {
                let found = source.find(SchemaName::Id(part.schema)).await;
                self.false_ids += usize::from(may_be_number && found.is_err());
                self.cache.insert(part.schema, found)
            }
        };
        match found {
            Ok(schema) => Ok(match schema.decode(&part.payload) {
                Ok(json) if may_be_number && leaves_bytes(&*schema, &part.payload, &json) => Decoded::Plain,
                Ok(json) => Decoded::Json(json, schema),
                Err(problem) => Decoded::Failed(problem),
            }),
            Err(SchemaError::Missing(reason)) => Ok(Decoded::Failed(reason)),
            Err(SchemaError::Unavailable(reason)) => Err(ClientError::general(&reason)),
        }
    }
}

/// Avro ignores bytes after a value, so a short schema would decode most numbers that begin like its id.
fn leaves_bytes(schema: &dyn RecordSchema, payload: &[u8], json: &str) -> bool {
    let shorter = payload.split_last().map(|(_, rest)| schema.decode(rest));
    shorter.is_some_and(|decoded| decoded.as_deref() == Ok(json))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    struct EmptyRegistry(AtomicUsize);

    impl SchemaSource for EmptyRegistry {
        fn find(&self, _: SchemaName) -> BoxFuture<'_, FoundSchema> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Box::pin(async { Err(SchemaError::Missing(String::new())) })
        }
    }

    #[tokio::test]
    async fn longs_do_not_cause_a_request_each() {
        let registry = EmptyRegistry(0.into());
        let mut decoder = Decoder::new(Some(&registry));
        for id in 0..1_000 {
            let part = EncodedPart {
                schema: SchemaId::Number(id),
                payload: vec![0; 3].into(),
            };
            decoder.decode(Some(part)).await.unwrap();
        }
        assert_eq!(registry.0.load(Ordering::Relaxed), MAX_FALSE_IDS);
    }
}
