//! Java options in `KAFKA_OPTS`, which Kafka's scripts pass to Java. Some system properties restrict what a
//! configuration may use.

/// The content of `KAFKA_OPTS`; empty if it is not set.
pub fn given() -> String {
    std::env::var("KAFKA_OPTS").unwrap_or_default()
}

/// Value of a system property. If `-D` sets it several times, the last one counts.
pub fn property<'o>(options: &'o str, name: &str) -> Option<&'o str> {
    let mut words = options.split_whitespace().rev();
    words.find_map(|word| word.strip_prefix("-D")?.strip_prefix(name)?.strip_prefix('='))
}

/// Whether a system property with a list of allowed values contains this one. If the property is not set, everything is
/// allowed.
pub fn allow(options: &str, list: &str, wanted: &str) -> bool {
    property(options, list).is_none_or(|list| {
        list.trim_matches(['"', '\''])
            .split(',')
            .any(|listed| listed.trim() == wanted)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_allow_list_applies_and_without_one_everything_is_allowed() {
        let options = "-Xmx1g -Da.allowed=x -Da.allowed='y, z' -Da.allowed.more=w";
        for (property, wanted, allowed) in [
            ("a.allowed", "y", true),
            ("a.allowed", "x", false),
            ("a.allowed", "w", false),
            ("b.allowed", "x", true),
        ] {
            assert_eq!(allow(options, property, wanted), allowed, "{property}: {wanted}");
        }
    }
}
