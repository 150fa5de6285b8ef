//! Parses the flags of `rpk` in all forms that Go programs accept: `-n 3`, `-n3`, `--num 3` and `--num=3`.

use crate::rpk::USAGE;
use ottla_tools::usage::{OptionDeclaration, Usage, Value};

/// The flags and arguments of a command.
#[derive(Debug, Default)]
pub struct Flags {
    /// Long name and value of each flag, in the order of the command line. A flag without a value has the value `true`.
    given: Vec<(&'static str, String)>,
    /// The words that are not flags, such as the names of topics.
    pub arguments: Vec<String>,
}

/// Splits a command line into the two words of the command, such as `topic create`, and everything else. Flags of all
/// commands may stand before or between these words. A missing word is empty.
pub fn command(words: &[String]) -> ([&str; 2], Vec<String>) {
    let wants_value = |word: &str| {
        let mut with_values = USAGE.options().filter(|flag| has_value(flag));
        with_values.any(|flag| flag.names().any(|name| name == word))
    };
    let (mut command, mut others) = (Vec::new(), Vec::new());
    let mut rest = words.iter();
    while command.len() < 2 {
        match rest.next() {
            None => break,
            Some(word) if word.starts_with('-') => {
                others.push(word.clone());
                if wants_value(word) {
                    others.extend(rest.next().cloned());
                }
            }
            Some(word) => command.push(word.as_str()),
        }
    }
    others.extend(rest.cloned());
    let mut command = command.into_iter();
    ([(); 2].map(|()| command.next().unwrap_or_default()), others)
}

fn has_value(flag: &OptionDeclaration) -> bool {
    flag.value() != Value::None
}

impl Flags {
    /// Parses the words that follow the command. All words after `--` are arguments.
    pub fn read(words: &[String], command: &Usage) -> Result<Flags, String> {
        // If a letter is declared twice, the command's own flag wins.
        let known = Vec::from_iter(command.options().chain(USAGE.options()));
        let mut flags = Flags::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if word == "--" {
                flags.arguments.extend(words.by_ref().cloned());
            } else if let Some(long) = word.strip_prefix("--") {
                let (name, value) = match long.split_once('=') {
                    Some((name, value)) => (name, Some(value.to_owned())),
                    None => (long, None),
                };
                let flag = known.iter().find(|flag| flag.bare_name() == name);
                let flag = flag.ok_or_else(|| format!("unknown flag: --{name}"))?;
                let following = || {
                    if has_value(flag) {
                        words.next().cloned()
                    } else {
                        Some("true".to_owned())
                    }
                };
                let value = value.or_else(following);
                let value = value.ok_or_else(|| format!("flag needs an argument: --{name}"))?;
                flags.given.push((flag.bare_name(), value));
            } else if word.len() > 1 && word.starts_with('-') {
                flags.read_short(word, &known, &mut words)?;
            } else {
                flags.arguments.push(word.clone());
            }
        }
        Ok(flags)
    }

    /// Reads a word with short flags. It may contain several letters. If a flag takes a value, the rest of the word is
    /// that value.
    fn read_short<'w>(
        &mut self,
        word: &str,
        known: &[&OptionDeclaration],
        words: &mut impl Iterator<Item = &'w String>,
    ) -> Result<(), String> {
        let mut letters = word.chars();
        letters.next();
        while let Some(letter) = letters.next() {
            let short = format!("-{letter}");
            let flag = known.iter().find(|flag| flag.short_name() == Some(&short));
            // The message names only the letter, because the rest may be a password.
            let flag = flag.ok_or_else(|| format!("unknown shorthand flag: '{letter}'"))?;
            if !has_value(flag) {
                self.given.push((flag.bare_name(), "true".to_owned()));
                continue;
            }
            let rest = letters.as_str();
            let value = match rest.strip_prefix('=').unwrap_or(rest) {
                "" => words.next().cloned(),
                value => Some(value.to_owned()),
            };
            let value = value.ok_or_else(|| format!("flag needs an argument: '{letter}' in {word}"))?;
            self.given.push((flag.bare_name(), value));
            break;
        }
        Ok(())
    }

    /// Treats a flag as if it had been given by its other name.
    pub fn rename(&mut self, from: &str, to: &'static str) {
        let named = self.given.iter_mut().filter(|(name, _)| *name == from);
        named.for_each(|(name, _)| *name = to);
    }

    /// Returns every value of a flag that may be repeated. Here and below, `name` is the long name without dashes.
    pub fn all<'f>(&'f self, name: &str) -> impl Iterator<Item = &'f str> {
        let named = self.given.iter().filter(move |(known, _)| *known == name);
        named.map(|(_, value)| value.as_str())
    }

    /// Returns the value of a flag. If it is given several times, the last one wins.
    pub fn last(&self, name: &str) -> Option<&str> {
        let found = self.given.iter().rev().find(|(known, _)| *known == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Whether a flag is switched on. `--flag=false` counts as not given.
    pub fn has(&self, name: &str) -> bool {
        self.last(name).is_some_and(|value| value != "false")
    }

    /// Parses the value of a flag, or returns `default` if the flag is not given.
    pub fn number<T: std::str::FromStr>(&self, name: &str, default: T) -> Result<T, String> {
        let Some(text) = self.last(name) else {
            return Ok(default);
        };
        text.parse()
            .map_err(|_| format!("invalid argument \"{text}\" for \"--{name}\" flag: it is not a valid number"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn flags_are_parsed_like_those_of_go_programs() {
        let own = &crate::rpk::consume::USAGE;
        for (text, num, regex, arguments) in [
            ("t -n 3", Some("3"), false, "t"),
            ("-n3 t -r", Some("3"), true, "t"),
            ("-rn=3 t u", Some("3"), true, "t u"),
            ("--num 1 --num=2 --regex=false", Some("2"), false, ""),
            ("-r -- -n 3", None, true, "-n 3"),
            ("--user a --tls-enabled t", None, false, "t"),
        ] {
            let flags = Flags::read(&words(text), own).expect(text);
            assert_eq!((flags.last("num"), flags.has("regex")), (num, regex), "{text}");
            assert_eq!(flags.arguments.join(" "), arguments, "{text}");
        }
        for wrong in ["-n", "--num", "-q", "--nothing", "-rq"] {
            assert!(Flags::read(&words(wrong), own).is_err(), "{wrong}");
        }
        let refused = Flags::read(&words("-xpass=secret"), own).expect_err("there is no -x");
        assert!(!refused.contains("secret"), "{refused}");
    }

    #[test]
    fn global_flags_may_precede_the_command() {
        for (text, found, others) in [
            ("topic list -i", ["topic", "list"], "-i"),
            (
                "-X brokers=a:1 --user b topic -v consume t",
                ["topic", "consume"],
                "-X brokers=a:1 --user b -v t",
            ),
            ("--brokers=a:1 cluster", ["cluster", ""], "--brokers=a:1"),
            ("-X", ["", ""], "-X"),
        ] {
            let text = words(text);
            let (command, rest) = command(&text);
            assert_eq!((command, rest.join(" ").as_str()), (found, others));
        }
    }
}
