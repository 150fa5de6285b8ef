//! Subscription patterns (KIP-848). They use the syntax of RE2, as in Kafka, on an engine that runs in linear time.
//!
//! A pattern is first translated to the syntax of the `regex` crate, and that crate's errors are translated back to
//! RE2's wording.

use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use regex::bytes::{Regex, RegexBuilder};

/// Why a pattern is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidPattern(String);

const BAD_ESCAPE: &str = "invalid escape sequence";
const BAD_PERL: &str = "invalid or unsupported Perl syntax";
const BAD_COUNT: &str = "invalid repeat count";
/// Maximum repeat count in RE2.
const MAX_REPEAT: u32 = 1000;
/// Maximum size of a compiled pattern. It bounds the time and memory that a client's pattern can cost.
const MAX_BYTES: usize = 1 << 20;
/// To ignore case in a Unicode class, the engine looks at each of its characters, which may take 50 ms. `MAX_BYTES`
/// applies only afterwards.
const MAX_FOLDED: usize = 8;
/// Without that, each such class still takes 16 KB before `MAX_BYTES` applies.
const MAX_CLASSES: usize = 500;
/// Matching takes memory for each capturing group in each state, which `MAX_BYTES` does not count. Only named groups
/// capture here.
const MAX_NAMED: usize = 32;
const NESTED: &str = "invalid nested repetition operator";

/// A pattern that must match the whole name of a topic.
pub struct Pattern(Regex);

impl Pattern {
    /// Compiles the pattern. The error has RE2's wording.
    pub fn compile(pattern: &str) -> Result<Pattern, InvalidPattern> {
        let pattern = translate(pattern).map_err(|reason| InvalidPattern(reason.to_owned()))?;
        // Compile the pattern alone first. Otherwise the group around it would make an invalid pattern such as `a)(b`
        // valid.
        build(&pattern)
            .and_then(|_| build(&format!("\\A(?:{pattern})\\z")))
            .and_then(|regex| {
                if regex.captures_len() - 1 > MAX_NAMED {
                    Err(regex::Error::CompiledTooBig(MAX_BYTES))
                } else {
                    Ok(Pattern(regex))
                }
            })
            .map_err(|error| InvalidPattern(describe(&error.to_string())))
    }

    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name.as_bytes())
    }
}

/// Error in the pattern of a request, if any. Checked before the group is locked, because it may take a while.
pub fn fault(request: &ConsumerGroupHeartbeatRequest) -> Option<String> {
    let pattern = request.subscribed_topic_regex.as_ref()?;
    // An empty pattern means no pattern.
    let checked = (!pattern.is_empty()).then(|| Pattern::compile(pattern))?;
    checked.err().map(|error| error.0)
}

/// Topic names are ASCII, and so are `\w` and `\d` in RE2. Unicode is needed only for classes such as `\pL`.
fn build(pattern: &str) -> Result<Regex, regex::Error> {
    let build = |unicode| {
        RegexBuilder::new(pattern)
            .unicode(unicode)
            .octal(true)
            .size_limit(MAX_BYTES)
            .build()
    };
    build(false).or_else(|_| {
        let max = if ignores_case(pattern) { MAX_FOLDED } else { MAX_CLASSES };
        if large_classes(pattern) > max {
            return Err(regex::Error::CompiledTooBig(MAX_BYTES));
        }
        build(true)
    })
}

fn ignores_case(pattern: &str) -> bool {
    let is_flag = |letter: &char| letter.is_ascii_alphabetic();
    let mut groups = pattern.split("(?").skip(1);
    groups.any(|group| group.chars().take_while(is_flag).any(|flag| flag == 'i'))
}

/// An upper bound for the number of large Unicode classes.
fn large_classes(pattern: &str) -> usize {
    let is_large = |pair: &&[u8]| match pair {
        [b'\\', letter] => b"pPSWDwxuU".contains(letter),
        [b'-', end] => !end.is_ascii(),
        pair => *pair == b":^",
    };
    pattern.as_bytes().windows(2).filter(is_large).count()
}

/// Translates RE2's syntax to that of this engine. The differences are `\Q…\E`, which Java's `Pattern.quote` writes,
/// braces that are no repetition, brackets and operators inside character classes, and patterns that only one of the
/// two accepts.
fn translate(pattern: &str) -> Result<String, &'static str> {
    let mut plain = String::with_capacity(pattern.len());
    let mut rest = pattern;
    // Whether the previous item was a repetition operator. RE2 refuses two in a row, as in `a**`.
    let mut repeated = false;
    while let Some(letter) = rest.chars().next() {
        let was_repeated = std::mem::take(&mut repeated);
        let mut length = letter.len_utf8();
        match letter {
            '\\' if rest.starts_with("\\Q") => {
                let quoted = rest.get(2..).unwrap_or_default();
                let text = quoted.split_once("\\E").map_or(quoted, |(text, _)| text);
                plain.push_str(&regex::escape(text));
                rest = quoted.get(text.len()..).unwrap_or_default();
                rest = rest.strip_prefix("\\E").unwrap_or(rest);
                continue;
            }
            '\\' => length = escape(rest)?,
            '[' => {
                rest = class(rest, &mut plain)?;
                continue;
            }
            '{' | '*' | '+' | '?' => match counter(rest)? {
                Some(_) if was_repeated => return Err(NESTED),
                Some(counter) => {
                    repeated = true;
                    length = counter;
                }
                None => plain.push('\\'),
            },
            '(' if rest.starts_with("(?") => {
                let flags = rest.get(2..).unwrap_or_default();
                let end = flags.find(|letter: char| !letter.is_ascii_alphabetic() && letter != '-');
                let flags = flags.get(..end.unwrap_or(flags.len())).unwrap_or_default();
                if flags != "P" && !flags.chars().all(|flag| "imsU-".contains(flag)) {
                    return Err(BAD_PERL);
                }
                length = 2;
            }
            '(' => {
                plain.push_str("(?:");
                rest = rest.get(1..).unwrap_or_default();
                continue;
            }
            _ => {}
        }
        let (kept, after) = rest.split_at(length);
        plain.push_str(kept);
        rest = after;
    }
    Ok(plain)
}

/// Length of an escape sequence, including braces that belong to it.
fn escape(rest: &str) -> Result<usize, &'static str> {
    let mut letters = rest.chars().skip(1);
    let (first, second) = (letters.next(), letters.next());
    let is_octal = |letter: Option<char>| letter.is_some_and(|letter| ('0'..='7').contains(&letter));
    match first {
        // A single digit would be a backreference, which RE2 does not support.
        Some('1'..='7') if !is_octal(second) => Err(BAD_ESCAPE),
        Some('<' | '>') => Err(BAD_ESCAPE),
        Some('p' | 'P' | 'x') if second == Some('{') => Ok(rest.find('}').map_or(rest.len(), |end| end + 1)),
        first => Ok(1 + first.map_or(0, char::len_utf8)),
    }
}

/// Length of a repetition operator such as `*` or `{2,3}`, including a `?` after it. `None` if the brace is a literal
/// character.
fn counter(rest: &str) -> Result<Option<usize>, &'static str> {
    let mut length = 1;
    if let Some(after) = rest.strip_prefix('{') {
        // Look only as far as the digits go. Otherwise a long row of braces would take quadratic time.
        let end = after.find(|letter: char| !letter.is_ascii_digit() && letter != ',');
        let Some((inside, _)) = end
            .and_then(|end| after.split_at_checked(end))
            .filter(|(_, end)| end.starts_with('}'))
        else {
            return Ok(None);
        };
        let (min, max) = inside.split_once(',').unwrap_or((inside, ""));
        let is_number = |text: &str| text.bytes().all(|digit| digit.is_ascii_digit());
        if min.is_empty() || !is_number(min) || !is_number(max) {
            return Ok(None);
        }
        let is_too_much = |text: &str| !text.is_empty() && text.parse().map_or(true, |count: u32| count > MAX_REPEAT);
        if is_too_much(min) || is_too_much(max) {
            return Err(BAD_COUNT);
        }
        length = inside.len() + 2;
    }
    let is_lazy = rest.get(length..).is_some_and(|after| after.starts_with('?'));
    Ok(Some(length + usize::from(is_lazy)))
}

/// Copies a character class, and returns the text after it.
fn class<'a>(rest: &'a str, plain: &mut String) -> Result<&'a str, &'static str> {
    // A `]` at the very start of a class is a literal character.
    let start = ["[^]", "[]", "[^", "["]
        .into_iter()
        .find(|start| rest.starts_with(start))
        .unwrap_or("[");
    plain.push_str(start.trim_end_matches(']'));
    plain.push_str(if start.ends_with(']') { "\\]" } else { "" });
    let mut rest = rest.get(start.len()..).unwrap_or_default();
    while let Some(letter) = rest.chars().next() {
        let named = rest.strip_prefix("[:").and_then(|name| {
            let end = name.find(|letter: char| !letter.is_ascii_lowercase() && letter != '^')?;
            name.get(end..)?.starts_with(":]").then_some(end + 4)
        });
        let length = match letter {
            '\\' => escape(rest)?,
            '[' if named.is_some() => named.unwrap_or(1),
            // In the `regex` crate these begin nested classes and set operations. In RE2 they are literal.
            '[' | '&' | '~' => {
                plain.push('\\');
                1
            }
            letter => letter.len_utf8(),
        };
        let (kept, after) = rest.split_at(length);
        plain.push_str(kept);
        rest = after;
        if letter == ']' {
            return Ok(rest);
        }
    }
    Err("missing closing ]")
}

/// Converts an error text of the `regex` crate to RE2's wording. An unknown one is passed on as it is.
fn describe(error: &str) -> String {
    let last = error.lines().rfind(|line| line.starts_with("error: "));
    // Only syntax errors have such a line. The other kind of error is a pattern that compiles to more than
    // `MAX_BYTES`.
    let Some(said) = last.and_then(|line| line.strip_prefix("error: ")) else {
        return BAD_COUNT.to_owned();
    };
    let known = [
        ("unclosed character class", "missing closing ]"),
        ("unclosed group", "missing closing )"),
        ("unopened group", "regexp/syntax: internal error"),
        (
            "repetition operator missing expression",
            "missing argument to repetition operator",
        ),
        ("incomplete escape sequence", "trailing backslash at end of expression"),
        ("invalid character class range", "invalid character class range"),
        ("Unicode property not found", "invalid character class range"),
        ("look-around", "invalid or unsupported Perl syntax"),
        ("unrecognized flag", "invalid or unsupported Perl syntax"),
        ("duplicate capture group name", "duplicate capture group name"),
        ("duplicate group name", "duplicate capture group name"),
        ("capture group name", "invalid named capture"),
        ("repetition", BAD_COUNT),
        ("backreferences are not supported", "invalid escape sequence"),
        ("unrecognized escape sequence", "invalid escape sequence"),
    ];
    let found = known.iter().find(|(ours, _)| said.contains(ours));
    found.map_or_else(|| said.to_owned(), |(_, theirs)| (*theirs).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regular_expressions_must_match_the_whole_topic_name() {
        for (pattern, name, expected) in [
            ("foo", "foo", true),
            ("foo", "foobar", false),
            ("foo|bar", "bar", true),
            ("foo|bar", "foobar", false),
            ("foo.*", "foobar", true),
            ("\\Qa.b\\E.*", "a.bc", true),
            ("\\Qa.b\\E.*", "axbc", false),
            ("\\Qa.b", "a.b", true),
            ("\\\\Q", "\\Q", true),
            ("(?i)FOO-\\d+", "foo-12", true),
            ("[[:word:]]+", "a_b", true),
            ("\\pL+", "abc", true),
            ("", "", true),
            ("\\Qa.b\\E+", "a.bb", true),
            ("a{", "a{", true),
            ("a{,2}", "a{,2}", true),
            ("a{1,2}?b", "aab", true),
            ("[[]", "[", true),
            ("[]a]+", "a]", true),
            ("[^]a]", "]", false),
            ("[a-c&&[^b]]", "b]", true),
            ("[[:digit:]_]+", "1_", true),
            ("\\141", "a", true),
            ("\\x{61}", "a", true),
            ("(?P<n>a)(?<m>b)(?:c)", "abc", true),
        ] {
            assert_eq!(
                Pattern::compile(pattern).unwrap().matches(name),
                expected,
                "{pattern} {name}"
            );
        }
    }

    /// The expected messages come from re2j 1.8, which Kafka uses.
    #[test]
    fn invalid_regular_expressions_are_refused_with_kafkas_messages() {
        for (pattern, expected) in [
            ("[", "missing closing ]"),
            ("(", "missing closing )"),
            (")", "regexp/syntax: internal error"),
            ("a)(b", "regexp/syntax: internal error"),
            ("*", "missing argument to repetition operator"),
            ("\\", "trailing backslash at end of expression"),
            ("[z-a]", "invalid character class range"),
            ("(?=a)", "invalid or unsupported Perl syntax"),
            ("\\8", "invalid escape sequence"),
            ("\\1", "invalid escape sequence"),
            ("\\C", "invalid escape sequence"),
            ("\\Z", "invalid escape sequence"),
            ("[a", "missing closing ]"),
            ("a**", "invalid nested repetition operator"),
            ("a++", "invalid nested repetition operator"),
            ("a{1001}", "invalid repeat count"),
            ("(?x)a", "invalid or unsupported Perl syntax"),
            ("\\p{Nope}", "invalid character class range"),
            ("(?<n", "invalid named capture"),
            ("(?P<n>a)(?P<n>b)", "duplicate capture group name"),
            ("x{2,1}", "invalid repeat count"),
            ("((a{1000}){1000}){1000}", "invalid repeat count"),
        ] {
            let refused = Pattern::compile(pattern).err().map(|error| error.0);
            assert_eq!(refused.as_deref(), Some(expected), "{pattern}");
        }
    }

    #[test]
    fn case_is_ignored_in_only_a_few_large_unicode_classes() {
        let compiles = |start: &str, class: &str| Pattern::compile(&format!("{start}{}", class.repeat(20))).is_ok();
        for class in ["[\\S]", "\\p{Any}", "[a-\u{10ffff}]", "[[:^alpha:]]"] {
            assert!(!compiles("(?i)\\pN", class), "{class}");
            assert!(compiles("\\pN", class), "{class}");
        }
        assert!(compiles("(?i)\\pN", "[a-z]"));
        assert!(compiles("(?i)", "[\\S]"));
    }

    #[test]
    fn long_regular_expressions_are_translated_in_linear_time() {
        let long = 200_000;
        for piece in ["{", "[[:", "(?(?", "\\p{", "a{1{", "\\Q", "[&", "(?i"] {
            assert!(
                translate(&piece.repeat(long)).map_or(0, |plain| plain.len()) < 20 * long,
                "{piece}"
            );
        }
    }

    #[test]
    fn thousands_of_groups_take_no_memory_for_captures() {
        let pattern = Pattern::compile(&"(a?)".repeat(6_000)).unwrap();
        assert_eq!(pattern.0.captures_len(), 1);
        assert!(pattern.matches("aaa"));
        let named = |count| String::from_iter((0..count).map(|number| format!("(?P<n{number}>a?)")));
        assert!(Pattern::compile(&named(32)).is_ok() && Pattern::compile(&named(2_000)).is_err());
    }
}
