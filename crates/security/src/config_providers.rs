//! Kafka's config providers: a configuration can take values from files and environment variables.
//!
//! A value like `${file:/etc/secrets.properties:password}` names a provider, a path and a key (KIP-421). `config`
//! replaces such references, but does no I/O; the providers here read the values for it.

use ottla_config::providers::{Provider, ProviderKind};
use ottla_config::{ConfigError, Properties, properties};
use ottla_text::java_regex;
use regex::Regex;
use std::path::{Component, Path, PathBuf};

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
        for path in paths.split(',').map(|path| normal(Path::new(path))) {
            if !path.is_absolute() {
                return Err(ConfigError::Invalid(format!("Path {} is not absolute", path.display())));
            } else if !path.exists() {
                return Err(ConfigError::Invalid(format!("Path {} does not exist", path.display())));
            } else {
                allowed.push(path)
            }
        }
        Ok(Allowed(Some(allowed)))
    }

    /// Returns the path to read, or `None` if it is empty or outside the allowed paths. `..` is resolved first, so that
    /// it cannot lead out of them.
    fn path(&self, given: &str) -> Option<PathBuf> {
        let path = normal(Path::new(given));
        let within = |allowed: &Vec<PathBuf>| allowed.iter().any(|allowed| path.starts_with(allowed));
        match &self.0 {
            _ if given.is_empty() => None,
            None => Some(PathBuf::from(given)),
            Some(allowed) if within(allowed) => Some(path),
            Some(_) => {
                ottla_system::print_warning(format!("the path {given} is not allowed to be accessed"));
                None
            }
        }
    }
}

/// Removes `.` and `..` from a path without looking at the disk.
fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir if normal.file_name().is_some() => drop(normal.pop()),
            Component::ParentDir if normal.has_root() => {}
            part => normal.push(part),
        }
    }
    normal
}

/// Kafka's `FileConfigProvider`: reads values from a properties file.
struct Files(Allowed);

impl Provider for Files {
    fn value(&self, path: &str, key: &str) -> Result<Option<String>, ConfigError> {
        let Some(file) = self.0.path(path) else {
            return Ok(None);
        };
        let text = std::fs::read_to_string(file).ok();
        let read = text.and_then(|text| properties::parse(&text).ok());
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
        let file = self.0.path(path).map(|directory| directory.join(key));
        match file.filter(|file| is_name && file.is_file()) {
            Some(file) => std::fs::read_to_string(&file).map(Some).map_err(|_| {
                ConfigError::Invalid(format!("Could not read file {} for property {key}", file.display()))
            }),
            None => Ok(None),
        }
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
