//! Tries all combinations of evidence for up to three segments, against a model that knows which records are left.

use super::*;
use crate::log::decision_table::combinations;
use crate::log::integrity::manifest::ListedSegment;

/// Each segment had this many records, of one byte each.
const LENGTH: Offset = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Intact,
    Gone,
    Halved,
    BadBatch,
}

/// A log without gaps, and what has happened to it.
#[derive(Debug)]
struct Case {
    fates: Vec<Fate>,
    /// How many segments the manifest lists.
    listed: usize,
    evidence: Evidence,
}

fn lost_in(base: Offset, fate: Fate) -> Range<Offset> {
    match fate {
        Fate::Intact => base..base,
        Fate::Gone => base..base + LENGTH,
        Fate::Halved => base + LENGTH / 2..base + LENGTH,
        Fate::BadBatch => base + 2..base + 3,
    }
}

fn with_bases(fates: &[Fate]) -> impl Iterator<Item = (Offset, Fate)> {
    (0..).map(|index| index * LENGTH).zip(fates.iter().copied())
}

fn listed_until(end: Offset, size: u64) -> ListedSegment {
    ListedSegment {
        end,
        size,
        txn_checksum: 0,
    }
}

impl Case {
    fn new(count: usize, choose: &mut dyn FnMut(usize) -> usize) -> Case {
        let fates = [Fate::Intact, Fate::Gone, Fate::Halved, Fate::BadBatch];
        let fates = Vec::from_iter((0..count).map(|_| fates[choose(4)]));
        let listed = choose(count);
        let mut manifest = Manifest::default();
        let mut scans = BTreeMap::new();
        for (base, _) in with_bases(&fates).take(listed) {
            manifest
                .segments
                .insert(base, listed_until(base + LENGTH, LENGTH as u64));
        }
        for (base, fate) in with_bases(&fates).filter(|(_, fate)| *fate != Fate::Gone) {
            let end = if fate == Fate::Halved {
                base + LENGTH / 2
            } else {
                base + LENGTH
            };
            let damaged = Vec::from_iter((fate == Fate::BadBatch).then(|| lost_in(base, fate)));
            scans.insert(
                base,
                SegmentScan {
                    end,
                    damaged,
                    ..SegmentScan::default()
                },
            );
        }
        let sizes: BTreeMap<_, _> = scans
            .iter()
            .map(|(base, scan)| (*base, (scan.end - base) as u64))
            .collect();
        let mut segments = compare(&mut manifest, &sizes);
        segments.entry(0).or_insert(SegmentState::Missing);
        let end = count as Offset * LENGTH;
        let had = Extent {
            bytes: end as u64,
            end,
            aborted: 0,
        };
        let stop = [
            Stop::Clean(Some(had)),
            Stop::Clean(None),
            Stop::Killed(had),
            Stop::PowerFailure,
        ][choose(4)];
        let is_flushed = choose(2) == 1 || matches!(stop, Stop::Clean(_));
        let health = [Health::Whole, Health::Unproven, Health::OldCopy][choose(3)];
        let evidence = Evidence {
            stop,
            is_imported: choose(2) == 1 && listed == 0,
            has_identity: choose(2) == 1,
            is_replicated: choose(2) == 1,
            was_compacted: choose(2) == 1,
            known: Integrity {
                health,
                ..Integrity::default()
            },
            log_start: [0, 1][choose(2)],
            flushed_to: if is_flushed { end } else { manifest.listed_end() },
            segments,
            end: scans.values().next_back().map_or(0, |last| last.end),
            bytes: sizes.values().sum(),
            scans,
        };
        Case {
            fates,
            listed,
            evidence,
        }
    }

    fn is_lost(&self, offset: Offset) -> bool {
        with_bases(&self.fates).any(|(base, fate)| lost_in(base, fate).contains(&offset))
    }

    /// The records that a crash alone cannot have taken.
    fn safe(&self) -> Range<Offset> {
        self.evidence.log_start
            ..self
                .evidence
                .stop
                .extent()
                .map_or(self.evidence.flushed_to, |had| had.end)
    }
}

fn all_cases() -> impl Iterator<Item = (Case, Verdict)> {
    let cases = (1..=3).flat_map(|count| combinations(move |choose| Case::new(count, choose)));
    cases.map(|case| {
        let verdict = assess(&case.evidence);
        (case, verdict)
    })
}

#[test]
fn no_intact_record_counts_as_lost() {
    for (case, Verdict { integrity, losses }) in all_cases() {
        for offset in (0..case.fates.len() as Offset * LENGTH).filter(|offset| !case.is_lost(*offset)) {
            assert!(
                !losses
                    .iter()
                    .chain(&integrity.damaged)
                    .any(|range| range.contains(&offset)),
                "{case:?}"
            );
        }
        if case.evidence.has_identity && case.fates.iter().all(|fate| *fate == Fate::Intact) {
            assert_eq!(
                (integrity.health.certain_below(), integrity.replay_from, losses),
                (Offset::MAX, None, vec![]),
                "{case:?}"
            );
        }
    }
}

#[test]
fn each_safe_record_that_is_gone_is_repaired_or_awaited_unless_kafka_may_have_removed_it() {
    for (case, Verdict { integrity, losses }) in all_cases().filter(|(case, _)| !case.evidence.is_imported) {
        for offset in case.safe().filter(|offset| case.is_lost(*offset)) {
            assert!(
                losses.iter().any(|range| range.contains(&offset)),
                "{offset} of {} in {case:?}",
                case.listed
            );
            let is_damaged = integrity.damaged.iter().any(|range| range.contains(&offset));
            let is_replayed = integrity.replay_from.is_some_and(|from| from <= offset);
            let is_awaited =
                (integrity.health.certain_below()..integrity.health.former_end().unwrap_or(0)).contains(&offset);
            let is_inside = offset < case.evidence.end;
            if case.evidence.is_replicated {
                assert_eq!(is_damaged, is_inside, "{offset} in {case:?}");
                assert!(if is_inside { is_replayed } else { is_awaited }, "{offset} in {case:?}");
            } else {
                // Without another replica, a gap that the manifest does not contradict may come from compaction.
                let is_unlisted_gap = offset / LENGTH >= case.listed as Offset
                    && case.fates[(offset / LENGTH) as usize] != Fate::BadBatch;
                let is_excused = case.evidence.was_compacted && is_unlisted_gap && !is_damaged;
                let follows_a_record = (0..offset).any(|earlier| !case.is_lost(earlier));
                assert_eq!(
                    [is_damaged, is_replayed, is_awaited],
                    [is_inside && follows_a_record && !is_excused, false, false],
                    "{offset} in {case:?}"
                );
            }
        }
    }
}

#[test]
fn a_replica_is_short_if_it_lacks_a_safe_end_and_whole_only_if_nothing_can_be_missing() {
    for (case, Verdict { integrity, losses }) in all_cases() {
        let Evidence {
            known,
            stop,
            is_replicated,
            ..
        } = &case.evidence;
        if *is_replicated && known.health == Health::Whole {
            let is_short = !case.safe().is_empty() && case.evidence.end < case.safe().end;
            let awaits_records = matches!(integrity.health, Health::LostEnd { .. });
            assert_eq!(awaits_records, is_short, "{case:?}");
            let lacks_end = losses.iter().any(|lost| lost.end > case.evidence.end);
            let is_cut = is_short || lacks_end || !case.evidence.has_identity;
            assert_eq!(integrity.health > Health::Unproven, is_cut, "{case:?}");
            let is_whole = *stop != Stop::PowerFailure && !is_cut;
            assert_eq!(integrity.health == Health::Whole, is_whole, "{case:?}");
        }
    }
}

#[test]
fn a_start_that_finds_no_trace_of_an_earlier_loss_keeps_the_verdict() {
    for (case, first) in all_cases().filter(|(case, _)| case.evidence.is_replicated) {
        let Evidence { end, bytes, .. } = case.evidence;
        let second = assess(&Evidence {
            stop: Stop::Killed(Extent { bytes, end, aborted: 0 }),
            has_identity: true,
            known: first.integrity.clone(),
            flushed_to: 0,
            segments: BTreeMap::new(),
            ..case.evidence.clone()
        });
        assert_eq!(second.integrity, first.integrity, "{case:?}");
        let mut with_known = first.integrity.clone();
        with_known.apply(Event::Degraded(case.evidence.known.health));
        assert_eq!(with_known, first.integrity, "{case:?}");
    }
}

#[test]
fn both_outcomes_of_a_swap_count_and_only_an_intact_result_supersedes_a_segment() {
    use SegmentState::{AsListed, Different, Missing, Superseded, Unlisted};
    for (sizes, expected) in [
        (
            &[(0, 9), (10, 9)][..],
            &[AsListed { end: 10 }, AsListed { end: 20 }][..],
        ),
        (&[(0, 4)], &[AsListed { end: 20 }]),
        (&[(0, 4), (10, 9)], &[AsListed { end: 20 }, Superseded]),
        (&[(0, 3), (10, 9)], &[Different, Unlisted]),
        (&[(10, 9)], &[Missing, Unlisted]),
    ] {
        let mut manifest = Manifest {
            segments: [(0, listed_until(10, 9)), (10, listed_until(20, 9))].into(),
            swap: Some((0, listed_until(20, 4))),
            ..Manifest::default()
        };
        let states = compare(&mut manifest, &sizes.iter().copied().collect());
        assert_eq!(Vec::from_iter(states.into_values()), expected, "{sizes:?}");
    }
}
