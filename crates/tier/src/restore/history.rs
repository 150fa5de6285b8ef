//! Chooses one history of a partition among copies that overlap, repeat each other, or have diverged.
//!
//! The copy with the latest leader epoch ends the history. From there the search goes backwards. Two logs that have the
//! same epoch at an offset are equal up to there, so a copy can be used as far as its epochs agree with the later ones.

use crate::segment::RemoteSegment;
use ottla_types::Offset;
use std::cmp::Reverse;
use std::ops::Range;

/// The offsets that are taken from one copy.
#[derive(Clone, Debug)]
pub struct Piece {
    pub segment: RemoteSegment,
    pub offsets: Range<Offset>,
}

/// Returns the pieces in the order of their offsets. There may be holes between them.
pub fn choose(mut copies: Vec<RemoteSegment>) -> Vec<Piece> {
    copies.retain(|copy| copy.start < copy.end);
    copies.sort_by_key(|copy| (copy.end, copy.id));
    let latest = copies.iter().max_by_key(|copy| (copy.epoch_at(copy.end - 1), copy.end));
    let mut next = latest.map(|copy| (copy.clone(), copy.end));
    let mut pieces = Vec::new();
    while let Some((segment, end)) = next {
        while copies.pop_if(|copy| copy.start >= segment.start).is_some() {}
        // Usually a copy reaches this one, and the many earlier ones need no look.
        let reaching = &copies[copies.partition_point(|copy| copy.end < segment.start)..];
        let adjacent = predecessor(reaching, &segment).filter(|(_, end)| *end == segment.start);
        next = adjacent.or_else(|| predecessor(&copies, &segment));
        pieces.push(Piece {
            offsets: segment.start..end,
            segment,
        });
    }
    pieces.reverse();
    pieces
}

/// The offsets that are missing between the pieces.
pub fn holes(pieces: &[Piece]) -> Vec<Range<Offset>> {
    let between = pieces.windows(2).map(|pair| pair[0].offsets.end..pair[1].offsets.start);
    between.filter(|hole| !hole.is_empty()).collect()
}

/// The copy that leads closest to the start of `later`, and how far.
fn predecessor(copies: &[RemoteSegment], later: &RemoteSegment) -> Option<(RemoteSegment, Offset)> {
    let usable = copies
        .iter()
        .map(|copy| (copy, agreed_end(copy, later)))
        .filter(|(copy, end)| copy.start < *end);
    let best = usable.max_by_key(|(copy, end)| (*end, copy.epoch_at(end - 1), Reverse(copy.start)));
    best.map(|(copy, end)| (copy.clone(), end))
}

fn agreed_end(copy: &RemoteSegment, later: &RemoteSegment) -> Offset {
    let end = copy.end.min(later.start);
    let differs = |offset: &Offset| match (copy.epoch_at(*offset), later.epoch_at(*offset)) {
        (Some(own), Some(theirs)) => own != theirs,
        // A log forgets the epochs before its start, but they cannot have been higher.
        (own, _) => own > later.epoch_at(later.start),
    };
    let changes = copy
        .epochs
        .iter()
        .chain(&later.epochs)
        .map(|entry| entry.start)
        .chain([copy.start]);
    changes
        .filter(|offset| (copy.start..end).contains(offset))
        .filter(differs)
        .min()
        .unwrap_or(end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::tests::segment;
    use ottla_disk::storage::epoch_checkpoint::EpochEntry;

    #[test]
    fn the_latest_epoch_decides_which_copies_count() {
        let copy = |offsets: Range<Offset>, epochs: &[(i32, Offset)]| RemoteSegment {
            start: offsets.start,
            end: offsets.end,
            epochs: epochs
                .iter()
                .map(|&(epoch, start)| EpochEntry { epoch, start })
                .collect(),
            ..segment(1)
        };
        let old = |offsets| copy(offsets, &[(0, 0)]);
        let new = |offsets| copy(offsets, &[(0, 0), (1, 5)]);
        for (case, copies, expected) in [
            ("duplicates", vec![old(0..4), old(4..8), old(0..4)], "0..4@0 4..8@0"),
            ("overlap", vec![old(0..4), new(2..8)], "0..2@0 2..8@1"),
            (
                "longer old branch",
                vec![old(0..7), old(7..20), new(5..9)],
                "0..5@0 5..9@1",
            ),
            (
                "both branches",
                vec![old(0..7), new(3..7), new(7..9)],
                "0..3@0 3..7@1 7..9@1",
            ),
            ("old branch in a hole", vec![old(0..7), new(7..9)], "0..5@0 7..9@1"),
            ("only an old branch before", vec![old(5..7), new(7..9)], "7..9@1"),
            (
                "forgotten epochs",
                vec![old(0..7), copy(7..9, &[(3, 7)])],
                "0..7@0 7..9@3",
            ),
            ("empty", vec![old(3..3)], ""),
        ] {
            let show =
                |Piece { segment, offsets }| format!("{offsets:?}@{}", segment.epoch_at(offsets.end - 1).unwrap());
            assert_eq!(
                Vec::from_iter(choose(copies).into_iter().map(show)).join(" "),
                expected,
                "{case}"
            );
        }
    }
}
