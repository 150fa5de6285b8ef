//! Kafka's config providers: a configuration can take values from files and environment variables.
//!
//! A value like `${file:/etc/secrets.properties:password}` names a provider, a path and a key (KIP-421). `config`
//! replaces such references, but does no I/O; the providers here read the values for it.

use ottla_config::providers::{Provider, ProviderKind};
use ottla_config::{ConfigError, Properties, properties};
use ottla_text::java_regex;
use regex::Regex;
use std::fs;
use std::path::{Path, PathBuf};

/// Limit for a file of secrets. A dynamic config could otherwise name `/dev/zero`.
const MAX_FILE_BYTES: usize = 16 << 20;

/// Creates a provider. `parameters` are its own settings, such as `allowed.paths`.
pub fn open(kind: ProviderKind, parameters: &Properties) -> Result<Box<dyn Provider>, ConfigError> {
    Ok(match kind {
        ProviderKind::File => Box::new(Files(Allowed::by(parameters)?)),
        ProviderKind::Directory => Box::new(Directories(Allowed::by(parameters)?)),
        ProviderKind::Environment => Box::new(Environment::by(parameters)?),
    })
}

/// The paths in `allowed.paths`. `None` means that every path is allowed.
struct Allowed(Option<Vec<PathBuf>>);

impl Allowed {
    /// Reads `allowed.paths`. Each path must be absolute and must exist.
    fn by(parameters: &Properties) -> Result<Allowed, ConfigError> {
        let Some(paths) = parameters.get("allowed.paths").filter(|paths| !paths.is_empty()) else {
            return Ok(Allowed(None));
        };
        let mut allowed = Vec::new();
        for path in paths.split(',') {
            if !Path::new(path).is_absolute() {
                return Err(ConfigError::Invalid(format!("Path {path} is not absolute")));
            }
            let real = fs::canonicalize(path).map_err(|_| ConfigError::Invalid(format!("Path {path} does not exist")));
            allowed.push(real?);
        }
        Ok(Allowed(Some(allowed)))
    }

    /// Returns the path to read, or `None` if it is outside the allowed paths. `..` and symbolic links are resolved
    /// first, so that they cannot lead out of the allowed paths (KAFKA-20700).
    fn path(&self, given: &Path) -> Option<PathBuf> {
        let Some(allowed) = &self.0 else {
            return Some(given.to_owned());
        };
        let real = fs::canonicalize(given).ok();
        let real = real.filter(|real| allowed.iter().any(|allowed| real.starts_with(allowed)));
        if real.is_none() {
            let path = given.display();
            ottla_system::print_warning(format!("the path {path} does not exist, or is not in allowed.paths"));
        }
        real
    }
}

fn read_text(path: &Path) -> Option<String> {
    String::from_utf8(ottla_system::read_limited(path, MAX_FILE_BYTES).ok()?).ok()
}

/// Kafka's `FileConfigProvider`: reads values from a properties file.
struct Files(Allowed);

impl Provider for Files {
    fn value(&self, path: &str, key: &str) -> Result<Option<String>, ConfigError> {
        let file = if path.is_empty() {
            None
        } else {
            self.0.path(Path::new(path))
        };
        let Some(file) = file else {
            return Ok(None);
        };
        let read = read_text(&file).and_then(|text| properties::parse(&text).ok());
        let read = read.ok_or_else(|| ConfigError::Invalid(format!("Could not read properties from file {path}")))?;
        Ok(read.get(key).cloned())
    }
}

/// Kafka's `DirectoryConfigProvider`: each key is a file in a directory.
struct Directories(Allowed);

impl Provider for Directories {
    fn value(&self, path: &str, key: &str) -> Result<Option<String>, ConfigError> {
        // The key must be a plain file name. With `/` or `..` it could reach files outside the directory.
        let is_name = Path::new(key).file_name().is_some_and(|name| name == key);
        let file = Path::new(path).join(key);
        if path.is_empty() || !is_name || !file.is_file() {
            return Ok(None);
        }
        let unreadable = || ConfigError::Invalid(format!("Could not read file {} for property {key}", file.display()));
        let allowed = self.0.path(&file);
        allowed.map(|file| read_text(&file).ok_or_else(unreadable)).transpose()
    }
}

/// Kafka's `EnvVarConfigProvider`: reads environment variables.
struct Environment {
    /// The pattern in `allowlist.pattern`, which must match the whole name. `None` allows all variables.
    allowed: Option<Regex>,
}

impl Environment {
    fn by(parameters: &Properties) -> Result<Environment, ConfigError> {
        let pattern = parameters.get("allowlist.pattern");
        let allowed = pattern.map(|pattern| {
            java_regex::whole(pattern).map_err(|_| {
                ConfigError::Invalid(format!(
                    "allowlist.pattern is not a valid regular expression: {pattern}"
                ))
            })
        });
        Ok(Environment {
            allowed: allowed.transpose()?,
        })
    }
}

impl Provider for Environment {
    fn value(&self, path: &str, key: &str) -> Result<Option<String>, ConfigError> {
        if !path.is_empty() {
            return Err(ConfigError::Invalid(format!(
                "Path is not supported for EnvVarConfigProvider, invalid value '{path}'"
            )));
        }
        let is_allowed = self.allowed.as_ref().is_none_or(|allowed| allowed.is_match(key));
        // No variable can have such a name, and some platforms refuse to look it up.
        let is_name = !key.is_empty() && !key.contains(['=', '\0']);
        Ok((is_allowed && is_name).then(|| std::env::var(key).ok()).flatten())
    }
}
