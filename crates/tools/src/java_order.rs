//! Sorts entries in the order of Java's hash maps, because Kafka's tools print many lists in that order.
//!
//! A `HashMap` is iterated bucket by bucket, so its order follows from the hash codes of the keys and the number of
//! buckets. Within a bucket, entries keep the order of their insertion; the sorting here is stable for that reason.

use ottla_client::client::partitions::TopicPartition;
use ottla_messages::describe_client_quotas_response::EntryData;

/// Capacity of a `HashMap` that is created without one.
pub const DEFAULT_CAPACITY: usize = 16;

/// Sorts entries like a `HashMap` that was created with the capacity `capacity`.
pub fn sort<T>(entries: &mut [T], capacity: usize, text: impl Fn(&T) -> &str) {
    sort_by_hash(entries, capacity, |entry| hash(text(entry)));
}

/// Sorts entries like a `HashMap` whose keys are partitions.
pub fn sort_partitions<T>(entries: &mut [T], partition: impl Fn(&T) -> &TopicPartition) {
    sort_by_hash(entries, DEFAULT_CAPACITY, |entry| {
        let TopicPartition { topic, index } = partition(entry);
        // `TopicPartition.hashCode`: 31 * (31 + partition) + the hash code of the topic.
        let index = index.cast_unsigned().wrapping_add(31);
        index.wrapping_mul(31).wrapping_add(hash(topic))
    });
}

/// Sorts principals like a `HashSet`. Each has the form `Type:name`.
pub fn sort_principals(principals: &mut [String]) {
    sort_by_hash(principals, DEFAULT_CAPACITY, |principal| {
        let (kind, name) = principal.split_once(':').unwrap_or((principal, ""));
        hash(kind).wrapping_mul(31).wrapping_add(hash(name))
    });
}

/// Sorts quotas like a `HashMap` whose keys are the quota entities, created with the exact capacity.
pub fn sort_quotas(entries: &mut [EntryData]) {
    let capacity = entries.len();
    sort_by_hash(entries, capacity, |entry| {
        // The hash code of a map is the sum over its entries of the key's hash code XOR the value's.
        let parts = entry.entity.iter().map(|part| {
            let name = part.entity_name.as_deref().map_or(0, hash);
            hash(&part.entity_type) ^ name
        });
        // `Objects.hash`, called with this map alone, adds 31.
        parts.fold(0, u32::wrapping_add).wrapping_add(31)
    });
}

/// Sorts entries by the bucket that they would have in a `HashMap` with the initial capacity `capacity`.
fn sort_by_hash<T>(entries: &mut [T], capacity: usize, hash: impl Fn(&T) -> u32) {
    // A `HashMap` doubles its buckets when more than three quarters of them are used.
    let mut buckets = capacity.max(1).next_power_of_two();
    while entries.len() * 4 > buckets * 3 {
        buckets *= 2;
    }
    entries.sort_by_key(|entry| {
        // Like `HashMap`, mix the upper half of the hash code into the lower one before choosing the bucket.
        let hash = hash(entry);
        (hash ^ hash >> 16) as usize & (buckets - 1)
    });
}

/// `String.hashCode`.
fn hash(text: &str) -> u32 {
    let units = text.encode_utf16();
    units.fold(0, |hash: u32, unit| hash.wrapping_mul(31).wrapping_add(unit.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The order comes from `new HashMap<>()` in Java 21.
    #[test]
    fn names_are_sorted_like_the_keys_of_a_java_hash_map() {
        let mut names = ["alpha", "beta", "gamma", "delta", "retention.ms", "cleanup.policy"];
        sort(&mut names, DEFAULT_CAPACITY, |name| name);
        assert_eq!(
            names,
            ["cleanup.policy", "alpha", "delta", "retention.ms", "beta", "gamma"]
        );
    }
}
