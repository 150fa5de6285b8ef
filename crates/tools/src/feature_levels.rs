//! Texts about feature levels and releases, which both `kafka-features` and `kafka-storage` print.

use ottla_decisions::metadata::{MetadataVersion, feature};
use ottla_format::features;
use ottla_format::features::{FEATURES, Feature};

/// Lists the level of each feature in a release. Without a name, that is the release of a new cluster.
pub fn mapping(release: Option<&str>) -> Result<String, String> {
    let name = release.unwrap_or(MetadataVersion::DEFAULT.name());
    let release = features::release_of_name(name, true).map_err(|error| error.0)?;
    let mut lines = format!("{}={} ({name})", feature::METADATA_VERSION, release.0);
    for known in &FEATURES {
        lines += &format!("\n{}={}", known.name, known.default_level(release));
    }
    Ok(lines)
}

/// Splits a text like `metadata.version=25` into name and level.
pub fn name_and_level(text: &str) -> Result<(String, i16), String> {
    let Some((name, level)) = text.split_once('=') else {
        return Err(format!(
            "Can't parse feature=level string {text}: equals sign not found."
        ));
    };
    let level = level.trim();
    let parsed = level.parse();
    let parsed =
        parsed.map_err(|_| format!("Can't parse feature=level string {text}: unable to parse {level} as a short."));
    Ok((name.trim().to_owned(), parsed?))
}

/// Describes which `metadata.version` a feature level requires. `unsupported` is the error for a level that does not
/// exist, because the two tools word it differently.
pub fn dependencies(name: &str, level: i16, unsupported: &str) -> Result<String, String> {
    if name == feature::METADATA_VERSION {
        let release = features::release_of_level(level).map_err(|_| format!("Unknown metadata.version {level}"))?;
        return Ok(format!("{name}={level} ({}) has no dependencies.", release.name()));
    }
    let known = Feature::find(name).ok_or_else(|| format!("Unknown feature: {name}"))?;
    if !known.has_level(level) {
        return Err(unsupported.to_owned());
    }
    Ok(match known.needs(level) {
        None => format!("{name}={level} has no dependencies."),
        Some(release) => format!(
            "{name}={level} requires:\n    {}={} ({})",
            feature::METADATA_VERSION,
            release.0,
            release.name()
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dependencies_of_a_feature_level_are_shown() {
        for (name, level, said) in [
            (
                "transaction.version",
                2,
                Ok("transaction.version=2 has no dependencies."),
            ),
            (
                "metadata.version",
                25,
                Ok("metadata.version=25 (4.0-IV3) has no dependencies."),
            ),
            (
                "eligible.leader.replicas.version",
                1,
                Ok("eligible.leader.replicas.version=1 requires:\n    metadata.version=23 (4.0-IV1)"),
            ),
            ("foo", 2, Err("Unknown feature: foo")),
            ("group.version", 9, Err("no such level")),
            ("metadata.version", 6, Err("Unknown metadata.version 6")),
        ] {
            let answer = dependencies(name, level, "no such level");
            assert_eq!(answer, said.map(str::to_owned).map_err(str::to_owned), "{name}={level}");
        }
    }
}
