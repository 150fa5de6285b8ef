//! The schema registry of the tools that read or write records as JSON, and of `ottla mirror`.

use crate::print_error;
use ottla_client::hosting::{BoxFuture, EncodedPart, FoundSchema, SchemaError, SchemaName};
use ottla_config::Properties;
use ottla_mirror::CopySchemas;
use ottla_search::{SchemaCache, SchemaSource};
use ottla_system::locks::Mutex;
use std::sync::Once;

/// The property that `--schema-registry` sets.
pub const URL: &str = "schema.registry.url";

type Lookup = Box<dyn Fn(&SchemaName) -> FoundSchema + Send + Sync>;

pub struct Schemas {
    lookup: Lookup,
    cache: Mutex<SchemaCache>,
    warning: Once,
}

impl Schemas {
    pub fn new(urls: &str, given: &Properties) -> Result<Schemas, String> {
        Ok(Schemas {
            lookup: connect(urls, given)?,
            cache: Mutex::default(),
            warning: Once::new(),
        })
    }

    /// `None` if the bytes do not fit a schema. The error says why the registry cannot be used.
    pub fn json(&self, part: &EncodedPart) -> Result<Option<String>, String> {
        let mut cache = self.cache.lock();
        let found = cache
            .get(part.schema)
            .unwrap_or_else(|| cache.insert(part.schema, (self.lookup)(&SchemaName::Id(part.schema))));
        let decoded = match found {
            Ok(schema) => schema.decode(&part.payload),
            Err(SchemaError::Missing(reason)) => Err(reason),
            Err(SchemaError::Unavailable(reason)) => return Err(reason),
        };
        if let Err(reason) = &decoded {
            let warning = "ottla: warning: records that match no schema are printed unchanged";
            self.warning
                .call_once(|| print_error(format!("{warning}. The first error: {reason}")));
        }
        Ok(decoded.ok())
    }
}

impl SchemaSource for Schemas {
    /// This blocks, as the main thread of a tool may.
    fn find(&self, name: SchemaName) -> BoxFuture<'_, FoundSchema> {
        Box::pin(std::future::ready((self.lookup)(&name)))
    }
}

fn connect(urls: &str, given: &Properties) -> Result<Lookup, String> {
    let registry = open(urls, given)?;
    Ok(Box::new(move |name| registry.find(name)))
}

/// Each side has its URLs and its client properties.
pub fn importer(source: (&str, &Properties), target: (&str, &Properties)) -> Result<CopySchemas, String> {
    let (source, target) = (open(source.0, source.1)?, open(target.0, target.1)?);
    Ok(Box::new(move || target.import_from(&source)))
}

pub fn check(urls: &str, given: &Properties) -> Result<(), String> {
    open(urls, given)?.check()
}

pub fn end_import(urls: &str, given: &Properties) -> Result<(), String> {
    open(urls, given)?.end_import()
}

#[cfg(feature = "schema-registry")]
fn open(urls: &str, given: &Properties) -> Result<ottla_registry::remote::RemoteRegistry, String> {
    ottla_registry::remote::RemoteRegistry::new(urls, given).map_err(|error| error.to_string())
}

#[cfg(not(feature = "schema-registry"))]
fn open(_: &str, _: &Properties) -> Result<NoRegistry, String> {
    Err("This build cannot read schemas. Build it with --features schema-registry.".into())
}

#[cfg(not(feature = "schema-registry"))]
enum NoRegistry {}

#[cfg(not(feature = "schema-registry"))]
impl NoRegistry {
    fn find(&self, _: &SchemaName) -> FoundSchema {
        match *self {}
    }

    fn import_from(&self, _: &NoRegistry) -> Result<Vec<String>, String> {
        match *self {}
    }

    fn check(&self) -> Result<(), String> {
        match *self {}
    }

    fn end_import(&self) -> Result<(), String> {
        match *self {}
    }
}
