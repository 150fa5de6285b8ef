//! Explains why a comparison has failed.

use super::excerpt;
use super::solver::Solution;
use crate::limits::MAX_INCOMPATIBILITIES;
use crate::{Direction, Incompatibility};
use std::collections::VecDeque;

/// A longer path loses its beginning.
const MAX_PATH_BYTES: usize = 500;

/// The way from a schema to a part of it. References and unions do not show in a path.
#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    Here,
    Keyword(&'static str),
    Named(&'static str, &'a str),
    Item(usize),
}

/// An incompatibility that is not worded yet. Most are never reported, because another branch of a union matches.
#[derive(Clone, Copy)]
pub(super) struct Reason<'a> {
    kind: &'static str,
    /// A sentence with the placeholders `{reader}`, `{writer}` and `{name}`.
    template: &'static str,
    name: &'a str,
}

impl<'a> Reason<'a> {
    pub fn new(kind: &'static str, template: &'static str, name: &'a str) -> Self {
        Reason { kind, template, name }
    }

    fn word(self, path: &str, direction: Direction) -> Incompatibility {
        let sentence = self
            .template
            .replace("{reader}", &format!("the {} schema", direction.reader()))
            .replace("{writer}", &format!("the {} schema", direction.writer()))
            .replace("{name}", &excerpt(self.name));
        let path = if path.is_empty() { "/" } else { path };
        Incompatibility {
            kind: self.kind,
            description: format!("At path '#{path}', {sentence}"),
        }
    }
}

/// Follows the unmet needs from the top. A definition that is used several times is reported at its shortest path.
pub(super) fn explain(solution: &Solution, direction: Direction) -> Vec<Incompatibility> {
    let mut found = Vec::new();
    let mut seen = vec![false; solution.goals.len()];
    seen[0] = true;
    let mut pending = VecDeque::from([(0, String::new())]);
    let mut worded = 0;
    while let Some((goal, path)) = pending.pop_front() {
        for &need in &solution.goals[goal].unmet {
            let state = &solution.needs[need];
            if let Some(reason) = state.need.reason {
                let incompatibility = reason.word(&extend(&path, state.need.step), direction);
                if !found.contains(&incompatibility) {
                    found.push(incompatibility);
                }
                worded += 1;
                if worded == MAX_INCOMPATIBILITIES {
                    return found;
                }
            } else if let Some(cause) = state.first_tried.filter(|&cause| !seen[cause]) {
                seen[cause] = true;
                pending.push_back((cause, extend(&path, state.need.step)));
            }
        }
    }
    found
}

fn extend(path: &str, step: Step) -> String {
    let path = match step {
        Step::Here => return path.into(),
        Step::Keyword(keyword) => format!("{path}/{keyword}"),
        Step::Named(keyword, name) => format!("{path}/{keyword}/{}", excerpt(name)),
        Step::Item(index) => format!("{path}/items/{index}"),
    };
    if path.len() <= MAX_PATH_BYTES {
        return path;
    }
    let end = (path.len() - MAX_PATH_BYTES..path.len()).find_map(|start| path.get(start..));
    format!("/...{}", end.unwrap_or_default())
}
