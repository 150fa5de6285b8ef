//! Finds topics that were probably created by a typo. With automatic topic creation, neither the producer nor the
//! consumer gets an error.

use crate::clients::ClientList;
use crate::cluster::Cluster;
use crate::consumers::Consumers;
use crate::finding::{Finding, Severity};
use crate::wording::list;
use std::collections::{BTreeMap, BTreeSet};

/// Limit for the topics without readers, each of which is compared with all topics that have some.
const MAX_COMPARED: usize = 100;
/// Short words that differ in one letter, as in `orders-eu` and `orders-us`, are usually meant to differ.
const MIN_WORD_LENGTH: usize = 5;

pub fn check(cluster: &Cluster, consumers: &Consumers, clients: &ClientList) -> Vec<Finding> {
    let mut readers = BTreeMap::<&str, BTreeSet<&str>>::new();
    for group in consumers.groups.iter().filter(|group| group.has_members()) {
        for partition in group.commits.keys().chain(group.owners.keys()) {
            readers.entry(&partition.topic).or_default().insert(group.id());
        }
    }
    let written = clients.written_topics();
    let unread = cluster
        .topic_names()
        .filter(|topic| written.contains(topic) && !readers.contains_key(topic));
    let findings = unread.take(MAX_COMPARED).filter_map(|topic| {
        let (similar, groups) = readers.iter().find(|(read, _)| is_misspelling(topic, read))?;
        let writers = clients.names(|client| client.written_topics.iter().any(|written| written == topic));
        let (writers, groups) = (list(writers, 3), list(groups.iter().map(|id| format!("group {id}")), 3));
        let evidence = format!("No group reads {topic}, which is written by {writers}. {similar} is read by {groups}.");
        let advice = "If these should be one topic, correct the name in the client. To prevent such mistakes, set \
                      auto.create.topics.enable=false.";
        let finding = Finding::new(Severity::Info, "similar topic names", advice);
        Some(
            finding
                .affecting([topic.to_owned(), (*similar).to_owned()])
                .with_evidence(evidence),
        )
    });
    findings.collect()
}

/// Returns true if two names differ only in case and separators, or by one slip in a long word.
fn is_misspelling(one: &str, other: &str) -> bool {
    if one.len().abs_diff(other.len()) > 3 {
        return false;
    }
    let words = |name: &str| Vec::from_iter(name.split(['-', '_', '.']).map(str::to_ascii_lowercase));
    let (one, other) = (words(one), words(other));
    let digits = |word: &str| word.replace(|letter: char| !letter.is_ascii_digit(), "");
    let mut differing = one.iter().zip(&other).filter(|(one, other)| one != other);
    match (differing.next(), differing.next()) {
        _ if one.concat() == other.concat() => true,
        (Some((word, other_word)), None) if one.len() == other.len() => {
            word.len().max(other_word.len()) >= MIN_WORD_LENGTH
                && digits(word) == digits(other_word)
                && strsim::osa_distance(word, other_word) == 1
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slip_counts_as_a_misspelling() {
        for (one, other, expected) in [
            ("customer-return", "customer-returns", true),
            ("odrers", "orders", true),
            ("Page_Views", "pageviews", true),
            ("orders-eu", "orders-es", false),
            ("orders1", "orders2", false),
            ("orders", "orders-v2", false),
            ("orders", "offers", false),
        ] {
            assert_eq!(is_misspelling(one, other), expected, "{one}");
        }
    }
}
