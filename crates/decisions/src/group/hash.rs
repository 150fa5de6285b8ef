//! Java's string hash. It decides which partition of `__consumer_offsets` stores a group, and in which order groups are
//! listed.

/// Java's `String.hashCode`, which is computed over UTF-16 units.
pub fn of_string(text: &str) -> i32 {
    text.encode_utf16()
        .fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// Sort key for the order in which groups appear in Kafka's hash table. It works for every table size, because the
/// table uses the upper bits.
pub(crate) fn place_in_table(text: &str) -> u64 {
    // 2^64 divided by the golden ratio, the multiplier of Fibonacci hashing.
    const FIBONACCI: u64 = 0x9e37_79b9_7f4a_7c15;
    (i64::from(of_string(text)) as u64).wrapping_mul(FIBONACCI)
}

/// Sort key for the order in which a Java `HashMap` with this many entries lists its keys.
pub(crate) fn bucket(text: &str, entries: usize) -> usize {
    // The map begins with 16 buckets, and doubles them when it has more entries than three quarters of them.
    let buckets = (entries * 4).div_ceil(3).next_power_of_two().max(16);
    let hash = of_string(text).cast_unsigned();
    (hash ^ hash >> 16) as usize & (buckets - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_hashed_as_java_does() {
        for (text, expected) in [("", 0), ("group", 98629247), ("größe", 98762257), ("𝄞", 1772394)] {
            assert_eq!(of_string(text), expected, "{text}");
        }
    }

    #[test]
    fn groups_are_listed_in_the_same_order_as_in_kafka() {
        let mut names = ["grp-1", "grp-2", "grp-3", "grp-4", "grp-5", "grp-6"];
        names.sort_by_key(|name| place_in_table(name));
        let stable: Vec<_> = names.iter().filter(|name| ["grp-1", "grp-4"].contains(name)).collect();
        assert_eq!(stable, [&"grp-4", &"grp-1"]);
    }
}
