//! The regular expressions of `pattern` and `patternProperties`. They are only compiled when they are needed.

use crate::{Budget, Error};
use regex_lite::{Regex, RegexBuilder};
use std::cell::RefCell;
use std::collections::BTreeMap;

const MAX_PATTERN_BYTES: usize = 1000;
const MAX_NESTING: u32 = 20;
/// The limits on a compiled pattern that are tried in turn. The library does not tell the size, which decides the cost.
const SIZE_LIMITS: [usize; 4] = [1 << 10, 1 << 12, 1 << 14, 1 << 16];

/// The patterns that one comparison or validation has compiled.
pub(super) struct Patterns<'a> {
    compiled: RefCell<BTreeMap<String, Option<Compiled>>>,
    budget: &'a Budget,
}

struct Compiled {
    regex: Regex,
    steps_per_byte: usize,
}

impl<'a> Patterns<'a> {
    pub fn new(budget: &'a Budget) -> Self {
        Patterns {
            compiled: RefCell::default(),
            budget,
        }
    }

    /// A pattern that is too large, or needs look-around or Unicode classes, matches no name.
    pub fn matches(&self, pattern: &str, name: &str) -> Result<bool, Error> {
        Ok(self.try_match(pattern, name)? == Some(true))
    }

    /// `None` if the pattern cannot be compiled.
    pub fn try_match(&self, pattern: &str, name: &str) -> Result<Option<bool>, Error> {
        self.budget.spend(2)?;
        if pattern.len() > MAX_PATTERN_BYTES {
            return Ok(None);
        }
        let mut cache = self.compiled.borrow_mut();
        if !cache.contains_key(pattern) {
            cache.insert(pattern.into(), self.compile(pattern)?);
        }
        let Some(Some(compiled)) = cache.get(pattern) else {
            return Ok(None);
        };
        self.budget.spend(compiled.steps_per_byte * (name.len() + 1))?;
        Ok(Some(compiled.regex.is_match(name)))
    }

    fn compile(&self, pattern: &str) -> Result<Option<Compiled>, Error> {
        for size in SIZE_LIMITS {
            self.budget.spend(pattern.len() + size / 16)?;
            if let Ok(regex) = RegexBuilder::new(pattern)
                .size_limit(size)
                .nest_limit(MAX_NESTING)
                .build()
            {
                // Matching takes memory for each group in each state.
                self.budget.spend(regex.captures_len() * size / 16)?;
                return Ok(Some(Compiled {
                    regex,
                    steps_per_byte: size / 256,
                }));
            }
        }
        Ok(None)
    }
}

/// Whether a name might match both patterns. Only different beginnings, as in `^s_` and `^i_`, rule that out.
pub(super) fn may_overlap(a: &str, b: &str) -> bool {
    let a = literal_prefix(a);
    let b = literal_prefix(b);
    a.starts_with(b) || b.starts_with(a)
}

fn literal_prefix(pattern: &str) -> &str {
    let Some(body) = pattern.strip_prefix('^').filter(|body| !body.contains('|')) else {
        return "";
    };
    let end = body
        .bytes()
        .take_while(|byte| byte.is_ascii_alphanumeric() || b"_-:/@".contains(byte))
        .count();
    let last_is_optional = body[end..].starts_with(['?', '*', '{']);
    &body[..end.saturating_sub(last_is_optional.into())]
}
