//! Features of a cluster: their levels, the release that enables each level by default, and what they depend on.
//!
//! A release is a level of `metadata.version`. It sets the default level of every other feature, and options can
//! override single ones (KIP-1022). `decide` combines the two, and checks the result.

use crate::error::FormatError;
use ottla_decisions::metadata::{MetadataVersion, feature};
use std::collections::BTreeMap;

/// Returns the release with this level of `metadata.version`, if there is one.
pub fn release_of_level(level: i16) -> Result<MetadataVersion, FormatError> {
    let release = MetadataVersion(level);
    if release.is_known() {
        Ok(release)
    } else {
        Err(FormatError(format!(
            "No MetadataVersion with feature level {level}. Valid feature levels are from {} to {}.",
            MetadataVersion::MINIMUM.0,
            MetadataVersion::LATEST_UNSTABLE.0
        )))
    }
}

/// Finds a release by a name like "4.3", "4.3.1" or "4.3-IV0". A release number means the last stable level of that
/// release.
pub fn release_of_name(name: &str, unstable: bool) -> Result<MetadataVersion, FormatError> {
    let newest = if unstable {
        MetadataVersion::LATEST_UNSTABLE
    } else {
        MetadataVersion::LATEST
    };
    // An unfinished release can only be named by one of its levels, such as "4.5-IV0".
    let named = |release: &MetadataVersion| is_stable(*release) || release.name() == name;
    let found = MetadataVersion::from_release(name)
        .filter(|release| *release <= newest)
        .filter(named);
    found.ok_or_else(|| {
        let known = (MetadataVersion::MINIMUM.0..=newest.0).map(|level| MetadataVersion(level).name());
        let known = known.collect::<Vec<_>>().join(", ");
        FormatError(format!(
            "Unknown metadata.version '{name}'. Supported metadata.version are: {known}"
        ))
    })
}

/// Whether the release is finished. Later ones can be chosen only with `unstable.feature.versions.enable`.
fn is_stable(release: MetadataVersion) -> bool {
    release <= MetadataVersion::LATEST
}

/// A feature whose level the whole cluster agrees on.
pub struct Feature {
    pub name: &'static str,
    /// For each level from 1 on, the release that enables it by default.
    comes_with: &'static [MetadataVersion],
    /// The lowest `metadata.version` for level 1 and above; `None` if any release will do.
    needs: Option<MetadataVersion>,
}

/// All features except `metadata.version`, in Kafka's order.
pub static FEATURES: [Feature; 6] = [
    Feature {
        name: feature::KRAFT_VERSION,
        comes_with: &[MetadataVersion(21)],
        needs: None,
    },
    Feature {
        name: feature::TRANSACTION_VERSION,
        comes_with: &[MetadataVersion(24), MetadataVersion(24)],
        needs: None,
    },
    Feature {
        name: feature::GROUP_VERSION,
        comes_with: &[MetadataVersion(22)],
        needs: None,
    },
    Feature {
        name: feature::ELIGIBLE_LEADER_REPLICAS,
        comes_with: &[MetadataVersion(26)],
        needs: Some(MetadataVersion(23)),
    },
    Feature {
        name: feature::SHARE_VERSION,
        comes_with: &[MetadataVersion(28), MetadataVersion(31)],
        needs: None,
    },
    Feature {
        name: feature::STREAMS_VERSION,
        comes_with: &[MetadataVersion(29)],
        needs: None,
    },
];

impl Feature {
    pub fn find(name: &str) -> Option<&'static Feature> {
        FEATURES.iter().find(|feature| feature.name == name)
    }

    /// The level that a cluster of this release starts with.
    pub fn default_level(&self, release: MetadataVersion) -> i16 {
        self.comes_with.iter().take_while(|needed| **needed <= release).count() as i16
    }

    /// Whether this level exists. Level 0 always does, and means that the feature is off.
    pub fn has_level(&self, level: i16) -> bool {
        (0..=self.comes_with.len() as i16).contains(&level)
    }

    /// The `metadata.version` that a feature level needs.
    pub fn needs(&self, level: i16) -> Option<MetadataVersion> {
        self.needs.filter(|_| level > 0)
    }

    /// Refuses a level that does not exist, or that needs a later release.
    fn check(&self, level: i16, release: MetadataVersion) -> Result<(), FormatError> {
        if !self.has_level(level) {
            return Err(FormatError(format!(
                "No feature:{} with feature level {level}",
                self.name
            )));
        }
        match self.needs(level) {
            Some(needed) if release < needed => Err(FormatError(format!(
                "{} could not be set to {level} because it depends on metadata.version level {}",
                self.name, needed.0
            ))),
            _ => Ok(()),
        }
    }
}

/// The options for formatting that concern features.
#[derive(Clone, Debug, Default)]
pub struct FeatureOptions {
    /// `--release-version`; `None` for the default release.
    pub release: Option<MetadataVersion>,
    /// Levels from `--feature`, by name. Features that are not listed get the default of the release.
    pub levels: BTreeMap<String, i16>,
    /// Whether releases that are not finished yet may be chosen (`unstable.feature.versions.enable`).
    pub unstable: bool,
    /// Whether the voters are stored in the metadata log (KIP-853) instead of the configuration.
    pub dynamic_quorum: bool,
}

/// Decides the release and the level of every feature, including `metadata.version` and `kraft.version`.
pub fn decide(feature_options: &FeatureOptions) -> Result<(MetadataVersion, BTreeMap<String, i16>), FormatError> {
    let release = decide_release(feature_options)?;
    if let Some(name) = feature_options
        .levels
        .keys()
        .find(|name| *name != feature::METADATA_VERSION && Feature::find(name).is_none())
    {
        let mut known: Vec<&str> = FEATURES.iter().map(|feature| feature.name).collect();
        known.sort_unstable();
        let known = known.join(", ");
        return Err(FormatError(format!(
            "Unsupported feature: {name}. Supported features are: {known}"
        )));
    }
    let mut levels = BTreeMap::from([(feature::METADATA_VERSION.to_owned(), release.0)]);
    for known in &FEATURES {
        let wished = feature_options.levels.get(known.name).copied();
        let level = match known.name {
            feature::KRAFT_VERSION => decide_kraft(wished, feature_options.dynamic_quorum)?,
            _ => wished.unwrap_or_else(|| known.default_level(release)),
        };
        known.check(level, release)?;
        levels.insert(known.name.to_owned(), level);
    }
    Ok((release, levels))
}

/// The release: from `--release-version`, from a level for `metadata.version`, or else the default one.
fn decide_release(feature_options: &FeatureOptions) -> Result<MetadataVersion, FormatError> {
    let release = match (
        feature_options.levels.get(feature::METADATA_VERSION),
        feature_options.release,
    ) {
        (Some(_), Some(_)) => {
            return Err(FormatError::new(
                "Use --release-version instead of --feature metadata.version=X to avoid ambiguity.",
            ));
        }
        (Some(level), None) => release_of_level(*level)?,
        (None, Some(release)) => release,
        (None, None) if feature_options.unstable => MetadataVersion::LATEST_UNSTABLE,
        (None, None) => MetadataVersion::DEFAULT,
    };
    if is_stable(release) || feature_options.unstable {
        Ok(release)
    } else {
        Err(FormatError(format!(
            "metadata.version {} is not yet stable.",
            release.name()
        )))
    }
}

/// The level of `kraft.version`. It does not follow the release, but the kind of quorum: 1 for a dynamic one, and 0 for
/// voters in the configuration.
fn decide_kraft(wished: Option<i16>, dynamic: bool) -> Result<i16, FormatError> {
    match (wished, dynamic) {
        (None, dynamic) => Ok(i16::from(dynamic)),
        (Some(0), true) => Err(FormatError::new(
            "Cannot set kraft.version to 0 if controller.quorum.voters is empty and one of the flags --standalone, \
             --initial-controllers, or --no-initial-controllers is used. For dynamic controllers support, try removing \
             the --feature flag for kraft.version.",
        )),
        (Some(level), false) if level != 0 => Err(FormatError(format!(
            "Cannot set kraft.version to {level} unless controller.quorum.voters is empty and one of the flags \
             --standalone, --initial-controllers, or --no-initial-controllers is used. For dynamic controllers support, \
             try using one of --standalone, --initial-controllers, or --no-initial-controllers and removing \
             controller.quorum.voters."
        ))),
        (Some(level), _) => Ok(level),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feature_options(levels: &[(&str, i16)]) -> FeatureOptions {
        let levels = levels
            .iter()
            .map(|(name, level)| ((*name).to_owned(), *level))
            .collect();
        FeatureOptions {
            levels,
            dynamic_quorum: true,
            ..FeatureOptions::default()
        }
    }

    fn shown(feature_options: &FeatureOptions) -> Result<String, String> {
        let (_, levels) = decide(feature_options).map_err(|error| error.0)?;
        Ok(levels.values().map(i16::to_string).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn the_release_version_determines_the_feature_levels() {
        // Order of the levels: eligible.leader.replicas, group, kraft, metadata, share, streams, transaction.
        for (name, levels) in [
            ("4.4", "1 1 1 33 2 1 2"),
            ("4.3", "1 1 1 30 1 1 2"),
            ("4.0.1", "0 1 1 25 0 0 2"),
            ("3.7", "0 0 1 19 0 0 0"),
        ] {
            let release = Some(release_of_name(name, false).expect(name));
            assert_eq!(
                shown(&FeatureOptions {
                    release,
                    ..feature_options(&[])
                }),
                Ok(levels.to_owned()),
                "{name}"
            );
        }
        assert_eq!(
            shown(&FeatureOptions {
                dynamic_quorum: false,
                ..feature_options(&[])
            }),
            Ok("1 1 0 30 1 1 2".to_owned())
        );
        assert_eq!(
            shown(&FeatureOptions {
                unstable: true,
                ..feature_options(&[])
            }),
            Ok("1 1 1 34 2 1 2".to_owned())
        );
    }

    #[test]
    fn invalid_feature_levels_are_rejected_with_the_error_messages_of_kafka() {
        for (levels, said) in [
            (
                vec![("metadata.version", 34)],
                "metadata.version 4.5-IV0 is not yet stable.",
            ),
            (
                vec![("metadata.version", 6)],
                "No MetadataVersion with feature level 6. Valid feature levels are from 7 to 34.",
            ),
            (
                vec![("foo", 1)],
                "Unsupported feature: foo. Supported features are: eligible.leader.replicas.version, group.version, kraft.version, share.version, streams.version, transaction.version",
            ),
            (
                vec![("group.version", 2)],
                "No feature:group.version with feature level 2",
            ),
            (
                vec![("metadata.version", 22), ("eligible.leader.replicas.version", 1)],
                "eligible.leader.replicas.version could not be set to 1 because it depends on metadata.version level 23",
            ),
        ] {
            assert_eq!(shown(&feature_options(&levels)), Err(said.to_owned()));
        }
        assert!(
            shown(&feature_options(&[("kraft.version", 0)]))
                .is_err_and(|said| said.starts_with("Cannot set kraft.version to 0 if"))
        );
        let fixed = FeatureOptions {
            dynamic_quorum: false,
            ..feature_options(&[("kraft.version", 1)])
        };
        assert!(shown(&fixed).is_err_and(|said| said.starts_with("Cannot set kraft.version to 1 unless")));
        let both = FeatureOptions {
            release: Some(MetadataVersion::LATEST),
            ..feature_options(&[("metadata.version", 30)])
        };
        assert!(shown(&both).is_err_and(|said| said.starts_with("Use --release-version instead of")));
    }

    #[test]
    fn release_names_are_converted_to_metadata_versions() {
        for (name, level) in [
            ("3.3", 7),
            ("3.3.2", 7),
            ("4.2", 29),
            ("4.2-IV0", 28),
            ("4.4", 33),
            ("4.5-IV0", 34),
        ] {
            assert_eq!(
                release_of_name(name, true).map(|release| release.0),
                Ok(level),
                "{name}"
            );
        }
        for name in ["4.5", "9.9", "", "4", "4.3-IV9"] {
            assert!(release_of_name(name, true).is_err(), "{name}");
        }
        assert!(release_of_name("4.5-IV0", false).is_err_and(|error| error.0.ends_with("4.4-IV1, 4.4-IV2")));
    }
}
