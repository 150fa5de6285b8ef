//! Java's regular expressions, for the rules that map principals to user names, and for patterns of the tools.
//!
//! Patterns run on the crate `regex`, with Java's meaning for the character classes and for replacements. Patterns that
//! need more, such as look-around or backreferences, are refused.

use regex::{Captures, Regex};

/// Why a pattern or its replacement is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RegexError(String);

/// Compiles a pattern that must match the whole name.
pub fn whole(pattern: &str) -> Result<Regex, RegexError> {
    // Checked alone first, because a stray bracket would escape the anchors.
    read(pattern).map_err(RegexError)?;
    read(&format!("^(?:{pattern})$")).map_err(RegexError)
}

fn read(pattern: &str) -> Result<Regex, String> {
    let read = Regex::new(&with_classes_of_java(pattern)).ok();
    let read = read.filter(|_| !has_operator_that_java_lacks(pattern));
    read.ok_or_else(|| format!("the pattern `{pattern}` cannot be read"))
}

/// Finds `--` and `~~` in a character class, and `*` after another repetition. Such a pattern would match other names
/// than in Java, and a tool might delete them.
fn has_operator_that_java_lacks(pattern: &str) -> bool {
    let mut open_classes = 0_usize;
    let mut previous = None;
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match (previous.replace(character), character) {
            (_, '\\') => _ = characters.next(),
            (_, '[') => open_classes += 1,
            (_, ']') => open_classes = open_classes.saturating_sub(1),
            (Some('-'), '-') | (Some('~'), '~') if open_classes > 0 => return true,
            (Some('*' | '+' | '?'), '*') if open_classes == 0 => return true,
            _ => {}
        }
    }
    false
}

/// Java's `\w`, `\d` and `\s` match only ASCII characters. Rules use `\W` to remove all others.
/// Java has no classes like `[[:alpha:]]`, and takes that for a list of characters.
fn with_classes_of_java(pattern: &str) -> String {
    let mut read = String::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        let escaped = (character == '\\').then(|| characters.next()).flatten();
        match escaped {
            Some('w') => read.push_str("[[:word:]]"),
            Some('W') => read.push_str("[[:^word:]]"),
            Some('d') => read.push_str("[[:digit:]]"),
            Some('D') => read.push_str("[[:^digit:]]"),
            Some('s') => read.push_str("[[:space:]]"),
            Some('S') => read.push_str("[[:^space:]]"),
            None if character == ':' && read.ends_with('[') => read.push_str("\\:"),
            escaped => read.extend([character].into_iter().chain(escaped)),
        }
    }
    read
}

/// A pattern with the text that replaces its matches, like Java's `replaceAll`.
#[derive(Clone)]
pub struct Replacement {
    pattern: Regex,
    pieces: Vec<Piece>,
}

/// A part of a replacement: literal text, or the number of the capture group to insert.
#[derive(Clone)]
enum Piece {
    Text(String),
    Group(usize),
}

impl Replacement {
    /// Fails if the pattern is invalid, or if the replacement refers to a group that the pattern lacks.
    pub fn new(pattern: &str, replacement: &str) -> Result<Replacement, RegexError> {
        let pattern = read(pattern).map_err(RegexError)?;
        let pieces = pieces(replacement, &pattern).map_err(RegexError)?;
        Ok(Replacement { pattern, pieces })
    }

    /// Like `new`, for a pattern that must match the whole name.
    pub fn whole(pattern: &str, replacement: &str) -> Result<Replacement, RegexError> {
        let pattern = whole(pattern)?;
        let pieces = pieces(replacement, &pattern).map_err(RegexError)?;
        Ok(Replacement { pattern, pieces })
    }

    pub fn is_match(&self, name: &str) -> bool {
        self.pattern.is_match(name)
    }

    /// Replaces the first match.
    pub fn first(&self, name: &str) -> String {
        self.replaced(name, 1)
    }

    /// Replaces all matches.
    pub fn all(&self, name: &str) -> String {
        self.replaced(name, usize::MAX)
    }

    /// Replaces up to `max` matches. As in Java, an empty match directly after another match counts, so `.*` matches
    /// twice.
    fn replaced(&self, name: &str, max: usize) -> String {
        let mut replaced = String::new();
        let mut copied = 0;
        let mut from = 0;
        let mut count = 0;
        while let Some(found) = (from <= name.len() && count < max)
            .then(|| self.pattern.captures_at(name, from))
            .flatten()
        {
            let Some(whole) = found.get(0) else { break };
            replaced.push_str(&name[copied..whole.start()]);
            self.pieces.iter().for_each(|piece| piece.write(&found, &mut replaced));
            copied = whole.end();
            let next = name[copied..].chars().next().map_or(1, char::len_utf8);
            // After an empty match, move on by one character, or the search would never end.
            from = if whole.is_empty() { copied + next } else { copied };
            count += 1;
        }
        replaced.push_str(name.get(copied..).unwrap_or(""));
        replaced
    }
}

impl Piece {
    fn write(&self, found: &Captures<'_>, to: &mut String) {
        match self {
            Piece::Text(text) => to.push_str(text),
            Piece::Group(number) => to.push_str(found.get(*number).map_or("", |group| group.as_str())),
        }
    }
}

/// Parses a replacement. `$1` stands for the first group of the pattern, and `${name}` for a named group. As in Java,
/// a digit that would give the number of a missing group is literal text.
fn pieces(replacement: &str, pattern: &Regex) -> Result<Vec<Piece>, String> {
    let groups = pattern.captures_len() - 1;
    let mut pieces = Vec::new();
    let mut text = String::new();
    let mut characters = replacement.chars().peekable();
    while let Some(character) = characters.next() {
        let next = characters.peek().copied();
        let group = match (character, next.and_then(|next| next.to_digit(10))) {
            ('\\', _) => {
                let escaped = characters.next();
                text.push(escaped.ok_or_else(|| format!("`{replacement}` ends with an incomplete escape"))?);
                continue;
            }
            ('$', Some(digit)) if digit as usize <= groups => {
                characters.next();
                let mut number = digit as usize;
                while let Some(digit) = characters.peek().and_then(|next| next.to_digit(10))
                    && number * 10 + digit as usize <= groups
                {
                    characters.next();
                    number = number * 10 + digit as usize;
                }
                Some(number)
            }
            ('$', None) => {
                let name: String = characters.by_ref().take_while(|letter| *letter != '}').collect();
                let named = |known: Option<&str>| known.is_some_and(|known| name.strip_prefix('{') == Some(known));
                pattern.capture_names().position(named)
            }
            ('$', Some(_)) if groups > 0 => {
                text.push('$');
                continue;
            }
            ('$', Some(_)) => None,
            _ => {
                text.push(character);
                continue;
            }
        };
        let group = group.ok_or_else(|| format!("`{replacement}` names a group that `{pattern}` does not have"))?;
        pieces.push(Piece::Text(std::mem::take(&mut text)));
        pieces.push(Piece::Group(group));
    }
    pieces.push(Piece::Text(text));
    Ok(pieces)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_only_the_whole_names_that_it_matches_in_java() {
        for (pattern, name, expected) in [
            ("a|b", "b", Ok(true)),
            ("a|b", "ab", Ok(false)),
            ("a)|(b", "ab", Err(())),
            ("[[:alpha:]]+", "orders", Ok(false)),
            ("[[:alpha:]]+", "hall", Ok(true)),
            (r"[\w:]+", "a:1", Ok(true)),
            ("[a--b]", "a", Err(())),
            (r"[a\--]--b", "a--b", Ok(true)),
            ("a**", "a", Err(())),
            (r"[+*]\**", "+*", Ok(true)),
        ] {
            let found = whole(pattern).map(|whole| whole.is_match(name));
            assert_eq!(found.map_err(drop), expected, "{pattern} and {name}");
        }
    }
}
