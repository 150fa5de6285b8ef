//! Limits how many similar lines reach the log, so that neither a client nor thousands of partitions can fill it.
//!
//! Lines are similar if the same statement logs them. Each cause, such as a client, may have a few of them in a window.
//! The rest becomes one summary at the end of the window. While a flood lasts, there are only summaries.

use crate::log_format::Line;
use ottla_text::json::Json;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The name of the statements that log what retention has deleted. Their lines are summarized by topic.
pub const RETENTION: &str = "retention";

const WINDOW: Duration = Duration::from_secs(10);
/// The lines of further causes are written as they are, which needs no memory.
const MAX_AUDITED_CAUSES: usize = 1_000;
/// A summary names the subjects of its lines up to this length.
const MAX_SUBJECT_BYTES: usize = 2_000;

/// A statement that logs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Statement {
    pub id: usize,
    /// How many of its lines one cause may have in a window.
    pub max_lines: usize,
    /// The same for all causes together.
    pub max_total_lines: usize,
    /// Its own window lasts this many of the usual ones.
    pub windows: usize,
    /// Whether its summaries must name every subject, and never mix causes. Its caller has to limit it then.
    pub is_audited: bool,
}

/// The lines of the current window.
pub(crate) struct LogLimit {
    /// `None` while there is nothing to count.
    window_end: Option<Instant>,
    statements: BTreeMap<Statement, Counts>,
}

#[derive(Default)]
struct Counts {
    /// Its summary has the lines of causes that came after the limit for all was reached.
    all: Count,
    by_cause: BTreeMap<u64, Count>,
    ended_windows: usize,
}

#[derive(Default)]
struct Count {
    written: usize,
    left_out: usize,
    last_left_out: Option<Line>,
    subjects: Vec<String>,
    subject_bytes: usize,
    lacks_subjects: bool,
}

impl LogLimit {
    pub const fn new() -> LogLimit {
        LogLimit {
            window_end: None,
            statements: BTreeMap::new(),
        }
    }

    /// Returns the line if it is to be written now, or a summary that is full.
    pub fn admit(&mut self, now: Instant, statement: Statement, cause: u64, line: Line) -> Option<Line> {
        self.window_end.get_or_insert(now + WINDOW);
        let Counts { all, by_cause, .. } = self.statements.entry(statement).or_default();
        if statement.is_audited && by_cause.len() >= MAX_AUDITED_CAUSES && !by_cause.contains_key(&cause) {
            return Some(line);
        }
        let has_room = statement.is_audited || all.written < statement.max_total_lines;
        if !has_room && !by_cause.contains_key(&cause) {
            all.leave_out(line);
            return None;
        }
        let own = by_cause.entry(cause).or_default();
        if !has_room || own.written >= statement.max_lines {
            own.leave_out(line);
            let is_full = statement.is_audited && own.subject_bytes >= MAX_SUBJECT_BYTES;
            return is_full.then(|| own.summarize_early())?;
        }
        own.written += 1;
        all.written += 1;
        Some(line)
    }

    pub fn window_end(&self) -> Option<Instant> {
        self.window_end
    }

    /// Begins the next window, and returns the summaries that are due. After the last one, all are due.
    pub fn end_window(&mut self, now: Instant, is_last: bool) -> Vec<Line> {
        let mut summaries = Vec::new();
        self.statements.retain(
            |statement,
             Counts {
                 all,
                 by_cause,
                 ended_windows,
             }| {
                *ended_windows += 1;
                if *ended_windows % statement.windows != 0 && !is_last {
                    return true;
                }
                by_cause.retain(|_, own| {
                    summaries.extend(own.summarize(statement.max_lines));
                    own.written > 0
                });
                summaries.extend(all.summarize(statement.max_total_lines));
                all.written += by_cause.values().map(|own| own.written).sum::<usize>();
                all.written > 0
            },
        );
        self.window_end = (!self.statements.is_empty()).then_some(now + WINDOW);
        summaries
    }
}

impl Count {
    fn leave_out(&mut self, line: Line) {
        if let Some(subject) = subject_of(&line).filter(|subject| !self.subjects.contains(subject)) {
            self.lacks_subjects = self.subject_bytes >= MAX_SUBJECT_BYTES;
            if !self.lacks_subjects {
                self.subject_bytes += subject.len() + 1;
                self.subjects.push(subject);
            }
        }
        self.left_out += 1;
        self.last_left_out = Some(line);
    }

    fn summarize_early(&mut self) -> Option<Line> {
        let written = self.written;
        let summary = self.summarize(0);
        self.written = written;
        summary
    }

    /// The lines that were left out count as written in the next window.
    fn summarize(&mut self, max_lines: usize) -> Option<Line> {
        let ended = std::mem::take(self);
        self.written = ended.left_out.min(max_lines);
        let mut line = ended.last_left_out?;
        if ended.left_out > 1 {
            line.message = format!(
                "{} similar lines, of which this is the last: {}",
                ended.left_out, line.message
            );
            line.fields.push(("similar_lines", Json::number(ended.left_out)));
        }
        if ended.subjects.len() > 1 {
            let rest = if ended.lacks_subjects { ",..." } else { "" };
            line.fields.push(("about", Json::Text(ended.subjects.join(",") + rest)));
        }
        Some(line)
    }
}

/// The first field, and the key if the line is about a config.
fn subject_of(line: &Line) -> Option<String> {
    let (_, Json::Text(first) | Json::Number(first)) = line.fields.first()? else {
        return None;
    };
    Some(match line.fields.iter().find(|(name, _)| *name == "key") {
        Some((_, Json::Text(key))) => format!("{first}:{key}"),
        _ => first.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::Level;

    const STATEMENT: Statement = Statement {
        id: 1,
        max_lines: 2,
        max_total_lines: 4,
        windows: 1,
        is_audited: false,
    };

    /// Logs one line for each cause and topic, and returns all lines of the window without their time.
    fn window(limit: &mut LogLimit, lines: &[(u64, &str)]) -> Vec<String> {
        let now = Instant::now();
        let mut written = Vec::new();
        for (cause, topic) in lines {
            let mut line = Line::new(Level::INFO, "t", "Gone");
            line.fields.push(("topic", Json::text(*topic)));
            written.extend(limit.admit(now, STATEMENT, *cause, line));
        }
        written.extend(limit.end_window(now, false));
        let text = |line: &Line| line.format().split_once(" t: ").unwrap().1.to_owned();
        written.iter().map(text).collect()
    }

    #[test]
    fn a_flood_becomes_summaries_until_it_ends_and_hides_no_other_cause() {
        let mut limit = LogLimit::new();
        let flood = [(1, "a"), (1, "b"), (1, "c"), (1, "d"), (2, "other")];
        assert_eq!(
            window(&mut limit, &flood),
            [
                "Gone topic=a",
                "Gone topic=b",
                "Gone topic=other",
                "2 similar lines, of which this is the last: Gone topic=d similar_lines=2 about=c,d"
            ]
        );
        assert_eq!(
            window(&mut limit, &flood),
            [
                "Gone topic=other",
                "4 similar lines, of which this is the last: Gone topic=d similar_lines=4 about=a,b,c,d"
            ]
        );
        assert!(window(&mut limit, &[]).is_empty());
        assert_eq!(limit.window_end(), None);
        assert_eq!(window(&mut limit, &flood).len(), 4);
    }

    #[test]
    fn a_statement_with_a_longer_window_has_fewer_summaries() {
        let (mut limit, now) = (LogLimit::new(), Instant::now());
        let statement = Statement {
            windows: 6,
            ..STATEMENT
        };
        let mut lines = Vec::new();
        for window in 1..=13 {
            lines.extend((0..5).filter_map(|_| limit.admit(now, statement, 1, Line::new(Level::INFO, "t", "Back"))));
            lines.extend(limit.end_window(now, window == 13));
        }
        assert_eq!(lines.len(), 2 + 3);
    }

    #[test]
    fn many_causes_share_one_limit() {
        let mut limit = LogLimit::new();
        let flood = Vec::from_iter((0..10_000).map(|cause| (cause, "a")));
        assert_eq!(window(&mut limit, &flood).len(), 4 + 1);
        assert_eq!(window(&mut limit, &flood).len(), 1);
    }
}
