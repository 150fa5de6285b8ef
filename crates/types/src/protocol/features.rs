//! The features that this node supports, for ApiVersions and for its registration.
//!
//! Features (KIP-584) are versioned capabilities of a cluster. Each node announces the range of levels that it
//! supports, and the controller finalizes one level for the whole cluster. Level 0 means that a feature is off.

/// The names of Kafka's features.
pub mod names {
    pub const METADATA_VERSION: &str = "metadata.version";
    pub const KRAFT_VERSION: &str = "kraft.version";
    pub const ELIGIBLE_LEADER_REPLICAS: &str = "eligible.leader.replicas.version";
    pub const GROUP_VERSION: &str = "group.version";
    pub const SHARE_VERSION: &str = "share.version";
    pub const STREAMS_VERSION: &str = "streams.version";
    pub const TRANSACTION_VERSION: &str = "transaction.version";
}

/// A feature with the range of supported levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    pub lowest: i16,
    pub highest: i16,
}

/// All supported features.
#[derive(Clone, Debug)]
pub struct Features(Vec<Feature>);

/// The stable levels of `metadata.version` that this release supports: from 3.3-IV3 to 4.4-IV2.
pub const METADATA_VERSION: Feature = Feature {
    name: names::METADATA_VERSION,
    lowest: 7,
    highest: 33,
};
/// The next level in Kafka. Its records may still change before the release.
pub const UNSTABLE_METADATA_VERSION: i16 = 34;

impl Features {
    /// With `unstable.feature.versions.enable`, the unreleased level of `metadata.version` is included.
    pub fn new(with_unstable: bool) -> Features {
        let highest = if with_unstable {
            UNSTABLE_METADATA_VERSION
        } else {
            METADATA_VERSION.highest
        };
        Features(vec![
            Feature {
                highest,
                ..METADATA_VERSION
            },
            Feature {
                name: names::GROUP_VERSION,
                lowest: 0,
                highest: 1,
            },
            Feature {
                name: names::KRAFT_VERSION,
                lowest: 0,
                highest: 1,
            },
            Feature {
                name: names::ELIGIBLE_LEADER_REPLICAS,
                lowest: 0,
                highest: 1,
            },
            // Level 2 is the dead-letter queue of Kafka 4.4.
            Feature {
                name: names::SHARE_VERSION,
                lowest: 0,
                highest: 2,
            },
            Feature {
                name: names::STREAMS_VERSION,
                lowest: 0,
                highest: 1,
            },
            Feature {
                name: names::TRANSACTION_VERSION,
                lowest: 0,
                highest: 2,
            },
        ])
    }

    pub fn supported(&self) -> &[Feature] {
        &self.0
    }

    /// A log line about finalized features that this node does not support. The node still starts, without them.
    pub fn not_served<'a>(&self, finalized: impl Iterator<Item = (&'a str, i16)>) -> Option<String> {
        let named: Vec<String> = self
            .missing(finalized)
            .map(|(name, level)| format!("{name}={level}"))
            .collect();
        (!named.is_empty()).then(|| {
            format!(
                "the metadata log finalizes {}, which Ottla does not support yet; the level is kept, and other features are not affected",
                named.join(", ")
            )
        })
    }

    /// Tells an administrator how this node could join the cluster after all.
    pub fn advice_for_joining<'a>(
        &self,
        finalized: impl Iterator<Item = (&'a str, i16)>,
        controller: &str,
    ) -> Option<String> {
        let lower: Vec<String> = self
            .missing(finalized)
            .map(|(name, _)| format!("--feature {name}=0"))
            .collect();
        (!lower.is_empty()).then(|| {
            format!(
                "this broker does not serve features that the cluster has finalized; to let it join, lower them first: \
                 kafka-features --bootstrap-controller {controller} downgrade {}",
                lower.join(" ")
            )
        })
    }

    /// The finalized features that are switched on and that this node does not have, or not at that level, sorted by
    /// name.
    fn missing<'a>(&self, finalized: impl Iterator<Item = (&'a str, i16)>) -> impl Iterator<Item = (&'a str, i16)> {
        let known = |(name, level): &(&str, i16)| {
            *level <= 0
                || self
                    .0
                    .iter()
                    .any(|known| known.name == *name && *level <= known.highest)
        };
        let mut missing: Vec<_> = finalized.filter(|feature| !known(feature)).collect();
        missing.sort_unstable();
        missing.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_finalized_features_are_listed_in_one_line() {
        let features = Features::new(false);
        for (finalized, named) in [
            (vec![("metadata.version", 30), ("kraft.version", 1)], None),
            (vec![("share.version", 1), ("streams.version", 1)], None),
            (
                vec![("streams.version", 2), ("metadata.version", 30), ("share.version", 3)],
                Some("share.version=3, streams.version=2"),
            ),
        ] {
            let command = features.advice_for_joining(finalized.iter().copied(), "c:9093");
            let line = features.not_served(finalized.into_iter());
            assert_eq!(line.is_some(), named.is_some(), "{named:?}");
            assert!(line.is_none_or(|line| line.contains(named.unwrap_or_default()) && !line.contains('\n')));
            let lowered = named.map(|_| "c:9093 downgrade --feature share.version=0 --feature streams.version=0");
            assert_eq!(command.is_some(), named.is_some(), "{named:?}");
            assert!(command.is_none_or(|command| command.ends_with(lowered.unwrap_or_default())));
        }
    }
}
