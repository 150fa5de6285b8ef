//! `partition.metadata`: the topic id of a partition folder. The file has 43 bytes and no newline at the end.

use crate::storage::replace::{read_small, replace};
use ottla_types::Uuid;
use std::io;
use std::path::Path;

/// Content of `partition.metadata`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataContent {
    TopicId(Uuid),
    Missing,
    /// The file exists, but cannot be parsed.
    Noise,
}

pub fn encode(topic_id: Uuid) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

pub fn read(path: &Path) -> io::Result<MetadataContent> {
    let bytes = match read_small(path, 1024) {
        Ok(None) => return Ok(MetadataContent::Missing),
        Ok(Some(bytes)) => bytes,
        Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(MetadataContent::Noise),
        Err(error) => return Err(error),
    };
    Ok(decode(&bytes).map_or(MetadataContent::Noise, MetadataContent::TopicId))
}

/// Writes and flushes the file. That must be atomic, because Kafka does not start if it finds an empty one.
pub fn write(path: &Path, topic_id: Uuid) -> io::Result<()> {
    replace(path, encode(topic_id).as_bytes(), true)
}

fn decode(bytes: &[u8]) -> Option<Uuid> {
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    let version = lines.next()?.strip_prefix("version:")?.trim();
    let topic_id = lines.next()?.strip_prefix("topic_id:")?.trim();
    (version == "0").then(|| Uuid::parse(topic_id)).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    #[test]
    fn partition_metadata_files_have_the_format_of_kafka() {
        let folder = TempDir::new().unwrap();
        let path = folder.path().join("partition.metadata");
        assert_eq!(read(&path).unwrap(), MetadataContent::Missing);
        write(&path, Uuid::ONE).unwrap();
        assert_eq!(
            std::fs::read(&path).unwrap(),
            b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"
        );
        assert_eq!(read(&path).unwrap(), MetadataContent::TopicId(Uuid::ONE));
        for noise in [
            &b""[..],
            b"version: 1\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ",
            b"version: 0\ntopic_id: x",
            b"\xff",
        ] {
            std::fs::write(&path, noise).unwrap();
            assert_eq!(read(&path).unwrap(), MetadataContent::Noise, "{noise:?}");
        }
    }
}
