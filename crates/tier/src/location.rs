//! Where a store is, and how to log in to it.

use crate::store::folder::FolderStore;
use crate::store::{Store, is_valid_key};
use ottla_config::ConfigError;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

pub(crate) const NO_S3: &str = "This build of Ottla has no support for S3. Use a released package or image, or build it \
                                with `cargo build --release --features s3`.";

/// The address of a store. It is displayed as a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    Folder(PathBuf),
    S3(Box<Bucket>),
}

/// A bucket of S3. A setting that is `None` comes from the environment.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Bucket {
    pub name: String,
    /// Empty, or ends with `/`.
    pub prefix: String,
    pub region: Option<String>,
    pub endpoint: Option<String>,
    pub path_style: Option<bool>,
    pub storage_class: Option<String>,
    pub access_key_id: Option<String>,
    pub secret_access_key: Option<String>,
    pub session_token: Option<String>,
}

impl Location {
    /// The error does not repeat the URL, which may have a password.
    pub fn parse(url: &str) -> Result<Location, ConfigError> {
        match url.split_once("://") {
            Some(("file", path)) if path.starts_with('/') => Ok(Location::Folder(path.into())),
            Some(("s3", rest)) => {
                let rest = rest.trim_end_matches('/');
                if !is_valid_key(rest) || rest.contains(['@', '?', '#']) {
                    return Err(ConfigError::Invalid(
                        "expected s3://BUCKET/PREFIX, without credentials or options".into(),
                    ));
                }
                let (name, prefix) = match rest.split_once('/') {
                    Some((name, prefix)) => (name.into(), format!("{prefix}/")),
                    None => (rest.into(), String::new()),
                };
                Ok(Location::S3(Box::new(Bucket {
                    name,
                    prefix,
                    ..Bucket::default()
                })))
            }
            _ => Err(ConfigError::Invalid(
                "expected file:///ABSOLUTE/PATH or s3://BUCKET/PREFIX".into(),
            )),
        }
    }

    /// Makes no call to the store.
    pub fn open(&self) -> Result<Arc<dyn Store>, ConfigError> {
        match self {
            Location::Folder(root) => Ok(Arc::new(FolderStore::new(root))),
            #[cfg(feature = "s3")]
            Location::S3(bucket) => Ok(Arc::new(
                crate::store::s3::S3Store::open(bucket).map_err(ConfigError::Invalid)?,
            )),
            #[cfg(not(feature = "s3"))]
            Location::S3(_) => Err(ConfigError::Invalid(NO_S3.into())),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Folder(root) => write!(f, "file://{}", root.display()),
            Location::S3(bucket) => write!(f, "{bucket:?}"),
        }
    }
}

/// Leaves out the secrets.
impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{}", self.name, self.prefix)
    }
}
