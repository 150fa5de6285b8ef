//! Finds similar names for a mistyped one.

/// Names at this distance or farther are not suggested.
const MAX_DISTANCE: usize = 7;

/// Returns the names that are most similar to `word`, for "Did you mean". Each name comes with the part of it that is
/// compared, such as an option without its dashes. A name that begins with `word` is the best match.
pub fn to(word: &str, names: Vec<(&'static str, &str)>) -> Vec<&'static str> {
    let rated = names.into_iter().map(|(name, body)| {
        if body.starts_with(word) {
            (0, name)
        } else {
            (distance(word, body), name)
        }
    });
    let mut rated: Vec<(usize, &str)> = rated.collect();
    rated.sort_unstable();
    let best = rated.first().map_or(MAX_DISTANCE, |(distance, _)| *distance);
    let alike = rated
        .into_iter()
        .filter(|(distance, _)| *distance == best && best < MAX_DISTANCE);
    alike.map(|(_, name)| name).collect()
}

/// Returns the names that begin with `word`, or else the one of which `word` may be a typo. This suggests less than
/// `to`, which imitates Kafka's tools.
pub fn meant(word: &str, names: &[&'static str]) -> Vec<&'static str> {
    let mut meant = Vec::from_iter(
        names
            .iter()
            .copied()
            .filter(|name| word.len() > 1 && name.starts_with(word)),
    );
    meant.sort_unstable();
    meant.dedup();
    if meant.is_empty() {
        meant.extend(ottla_config::keys::closest(word, names.iter().copied()));
    }
    meant
}

/// Cost of turning one word into the other: adding a letter costs 1, replacing one 2, removing one 4, and swapping two
/// neighbors nothing.
pub fn distance(from: &str, to: &str) -> usize {
    let (from, to): (Vec<char>, Vec<char>) = (from.chars().collect(), to.chars().collect());
    // The Damerau-Levenshtein table, row by row. `last` is the previous row, and `before` the one before that, for
    // swaps.
    let mut before: Vec<usize> = Vec::new();
    let mut last: Vec<usize> = (0..=to.len()).collect();
    for i in 0..from.len() {
        let mut row = vec![i + 1];
        for j in 0..to.len() {
            let mut min = last[j] + if from[i] == to[j] { 0 } else { 2 };
            if i > 0 && j > 0 && from[i] != to[j] && from[i - 1] == to[j] && from[i] == to[j - 1] {
                min = min.min(before[j - 1]);
            }
            row.push(min.min(last[j + 1] + 4).min(row[j] + 1));
        }
        before = std::mem::replace(&mut last, row);
    }
    last.last().copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let names = || ["describe", "disable", "upgrade"].map(|name| (name, name)).to_vec();
        assert_eq!(to("dsecribe", names()), ["describe"]);
        assert_eq!(to("d", names()), ["describe", "disable"]);
        assert!(to("frobnicate", names()).is_empty());
    }
}
