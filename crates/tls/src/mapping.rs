//! `ssl.principal.mapping.rules`: maps the name in a client's certificate to a user name.
//!
//! A rule is either `DEFAULT`, which keeps the name, or `RULE:pattern/replacement/`, optionally followed by `L` or
//! `U` for lower or upper case. The first rule whose pattern matches the whole name is used.

use crate::TlsError;
use ottla_text::java_regex::Replacement;

/// The parsed rules.
#[derive(Clone)]
pub struct Rules {
    /// The rules as configured. They are compared by this text, because compiled patterns cannot be compared.
    text: String,
    rules: Vec<Rule>,
}

#[derive(Clone)]
enum Rule {
    Default,
    Replace {
        /// Its pattern must match the whole name, and the principal is built from that same match (#24010).
        replacement: Replacement,
        case: Case,
    },
}

#[derive(Clone, Copy)]
enum Case {
    Kept,
    Lower,
    Upper,
}

impl PartialEq for Rules {
    fn eq(&self, other: &Rules) -> bool {
        self.text == other.text
    }
}

impl Rules {
    /// Parses a comma-separated list of rules. Commas within a pattern or replacement do not separate rules.
    pub fn parse(text: &str) -> Result<Rules, TlsError> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let rule = match fields(rest) {
                Some(RuleFields {
                    pattern,
                    replacement,
                    after,
                }) => {
                    let (case, after) = match after.as_bytes().first() {
                        Some(b'L') => (Case::Lower, &after[1..]),
                        Some(b'U') => (Case::Upper, &after[1..]),
                        _ => (Case::Kept, after),
                    };
                    rest = after;
                    Some(Rule::replace(pattern, replacement, case)?)
                }
                None => {
                    let default = rest.strip_prefix("DEFAULT");
                    rest = default.unwrap_or(rest);
                    default.map(|_| Rule::Default)
                }
            };
            let (left, after) = rest.split_once(',').unwrap_or((rest, ""));
            // Ignore an empty rule.
            if !left.trim().is_empty() {
                return Err(format!("Invalid rule: unmatched substring: `{}`", left.trim()).into());
            }
            rules.extend(rule);
            rest = after.trim_start();
        }
        let text = text.to_owned();
        Ok(Rules { text, rules })
    }

    /// The user name for a distinguished name. `None` if no rule matches; such a client is refused.
    pub fn principal(&self, name: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| rule.apply(name))
    }
}

/// The parts of a text that begins with `RULE:pattern/replacement/`.
struct RuleFields<'a> {
    pattern: &'a str,
    replacement: &'a str,
    after: &'a str,
}

/// Splits a rule into pattern, replacement and the text after the last slash.
fn fields(text: &str) -> Option<RuleFields<'_>> {
    let (pattern, rest) = up_to_slash(text.strip_prefix("RULE:")?)?;
    let (replacement, rest) = up_to_slash(rest)?;
    Some(RuleFields {
        pattern,
        replacement,
        after: rest,
    })
}

/// Splits at the next slash that is not escaped with a backslash.
fn up_to_slash(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '\\' => drop(characters.next()?),
            '/' => return Some((&text[..at], &text[at + 1..])),
            _ => {}
        }
    }
    None
}

impl Rule {
    fn replace(pattern: &str, replacement: &str, case: Case) -> Result<Rule, TlsError> {
        let invalid = |reason| format!("Invalid rule: {reason}");
        Ok(Rule::Replace {
            replacement: Replacement::whole(pattern, replacement).map_err(invalid)?,
            case,
        })
    }

    fn apply(&self, name: &str) -> Option<String> {
        let Rule::Replace { replacement, case } = self else {
            return Some(name.to_owned());
        };
        if !replacement.is_match(name) {
            return None;
        }
        let replaced = replacement.first(name);
        Some(match case {
            Case::Kept => replaced,
            Case::Lower => replaced.to_lowercase(),
            Case::Upper => replaced.to_uppercase(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Results of Apache Kafka 4.3.1 with the fix #24010. `None` means that Kafka refuses the rules or the name.
    #[test]
    fn certificate_names_are_mapped_to_the_same_principals_as_in_kafka() {
        const DUKE: &str = "CN=Duke,OU=ServiceUsers,O=Org,C=US";
        const PARTS: &str = "RULE:^CN=(.*?),OU=(.*?),O=(.*?),C=(.*?)$";
        for (rules, name, principal) in [
            ("DEFAULT", DUKE, Some(DUKE)),
            ("", DUKE, None),
            (" DEFAULT , ", DUKE, Some(DUKE)),
            (",,DEFAULT", DUKE, Some(DUKE)),
            ("RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/", DUKE, Some("Duke")),
            ("RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L", DUKE, Some("duke")),
            ("RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/U , DEFAULT", DUKE, Some("DUKE")),
            ("RULE:^CN=(.*?),OU=Other.*$/$1/", DUKE, None),
            ("RULE:^CN=(.*?),OU=Other.*$/$1/,DEFAULT", DUKE, Some(DUKE)),
            (&format!("{PARTS}/$1@$2@$5/"), DUKE, Some("Duke@ServiceUsers@$5")),
            (
                &format!("{PARTS}/$12-$0/L"),
                DUKE,
                Some("duke2-cn=duke,ou=serviceusers,o=org,c=us"),
            ),
            ("RULE:.*/user/", DUKE, Some("user")),
            ("RULE:(.*)/user$1/", "CN=Duke", Some("userCN=Duke")),
            ("RULE:CN=(.*?),OU=.*?/$1/", "CN=bob,OU=eng", Some("bob")),
            ("RULE:CN=(\\w+)|CN=(\\w+),.*/$1$2/", "CN=bob,OU=eng", Some("bob")),
            ("RULE:^CN=([a-z]*).*$/$1/,DEFAULT", "CN=_service", Some("")),
            ("RULE:CN=Duke.*/$1/", DUKE, None),
            ("RULE:CN=Duke.*/a\\/b/", DUKE, Some("a/b")),
            ("RULE:^CN=(.*?)\\/x.*$/$1/", "CN=Duke/x, OU=\\,a,O=Org", Some("Duke")),
            ("RULE:.*Org/\\$1/", "O=Org", Some("$1")),
            ("RULE:^CN=([^,]*),.*$/$/", DUKE, None),
            ("RULE:^CN=(?<n>[^,]*),.*$/${n}/", DUKE, Some("Duke")),
            (
                "RULE:^cn=(.*?),.*$/$1/,RULE:^CN=(\\w+),.*$/$1-$1/",
                DUKE,
                Some("Duke-Duke"),
            ),
            ("RULE:^CN=(\\w+)$/$1/", "CN=\u{c9}lise", None),
        ] {
            let made = Rules::parse(rules).ok().and_then(|rules| rules.principal(name));
            assert_eq!(made.as_deref(), principal, "{rules}");
        }
    }

    #[test]
    fn invalid_principal_mapping_rules_are_named_in_the_error() {
        for (rules, rest) in [
            ("DEFAULTS", "S"),
            ("default", "default"),
            ("RULE:x", "RULE:x"),
            ("RULE:a/b/LL", "L"),
            ("RULE:a/b/L,x", "x"),
            ("RULE:a/b", "RULE:a/b"),
            ("RULE://a/,DEFAULT", "a/"),
            ("RULE:a/$1/ L", "L"),
        ] {
            let refused = Rules::parse(rules).err().expect(rules).to_string();
            assert!(refused.starts_with("Invalid rule: "), "{rules}: {refused}");
            assert!(
                refused.ends_with(&format!("`{rest}`")) || rules.contains('$'),
                "{rules}: {refused}"
            );
        }
    }
}
