//! `sasl.kerberos.principal.to.local.rules`: maps a Kerberos principal to a user name.
//!
//! For example, `RULE:[2:$1@$0](.*@REALM)s/@.*//gL` applies to principals with two components. It formats them as a
//! text. If the whole text matches the pattern in parentheses, the rule does the replacement after `s` and converts
//! the result to lower case. `DEFAULT` returns the first component of principals in the default realm.

use crate::SecurityError;
use ottla_text::java_regex;
use ottla_text::java_regex::Replacement;
use regex::Regex;
use std::sync::LazyLock;

/// The syntax of a rule. Its groups are: 1 `DEFAULT`, 2 number of components, 3 format, 4 pattern to match, 5 and 6
/// pattern and replacement, 7 `g`, 8 `L` or `U`.
static NOTATION: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r"^(?:(DEFAULT)|RULE:\[(\d*):([^\]]*)\](?:\(([^)]*)\))?(?:s/([^/]*)/([^/]*)/(g)?)?/?(L|U)?)").ok()
});

/// The parsed rules.
pub struct Rules {
    rules: Vec<Rule>,
    default_realm: String,
}

enum Rule {
    Default,
    Made {
        /// The rule applies only to principals with this many components, not counting the realm.
        components: usize,
        /// `$0` stands for the realm, and `$1` and `$2` for the components.
        format: String,
        /// The rule applies only if the formatted text matches this pattern.
        fits: Option<Regex>,
        /// The substitution, and whether it replaces all matches (`g`) or only the first.
        replaces: Option<(Replacement, bool)>,
        /// `Some(true)` converts to upper case, `Some(false)` to lower case.
        case: Option<bool>,
    },
}

impl Rules {
    pub fn parse(rules: &[String], default_realm: String) -> Result<Rules, SecurityError> {
        let rules: Result<_, _> = rules.iter().map(|rule| Rule::parse(rule)).collect();
        Ok(Rules {
            rules: rules?,
            default_realm,
        })
    }

    /// The user name from the first rule that applies. Fails if none does; such a client is refused. A name without a
    /// realm is kept as it is.
    pub fn name(&self, principal: &str) -> Result<String, SecurityError> {
        let Some((name, realm)) = principal.split_once('@') else {
            return Ok(principal.to_owned());
        };
        // The realm is part 0, as in the rules.
        let parts: Vec<&str> = [realm].into_iter().chain(name.split('/')).collect();
        if parts.len() > 3 || realm.contains(['/', '@']) {
            return Err(format!("Malformed Kerberos name: {principal}").into());
        }
        for rule in &self.rules {
            if let Some(name) = rule.apply(&parts, &self.default_realm)? {
                return Ok(name);
            }
        }
        Err(format!("No rules apply to {principal}").into())
    }
}

impl Rule {
    fn parse(text: &str) -> Result<Rule, SecurityError> {
        let read = NOTATION.as_ref().and_then(|notation| notation.captures(text));
        let read = read.ok_or_else(|| format!("Invalid rule: {text}"))?;
        let group = |number| read.get(number).map(|group| group.as_str());
        let rest = text.get(group(0).map_or(0, str::len)..).unwrap_or_default();
        if !rest.is_empty() {
            return Err(format!("Invalid rule: `{text}`, unmatched substring: `{rest}`").into());
        }
        if group(1).is_some() {
            return Ok(Rule::Default);
        }
        let invalid = |reason| format!("Invalid rule: `{text}`: {reason}");
        let components = group(2).unwrap_or_default().parse();
        let replaces = group(5).map(|pattern| Replacement::new(pattern, group(6).unwrap_or_default()));
        Ok(Rule::Made {
            components: components.map_err(|_| invalid("the number of components is missing".to_owned()))?,
            format: group(3).unwrap_or_default().to_owned(),
            fits: group(4)
                .map(java_regex::whole)
                .transpose()
                .map_err(|error| invalid(error.to_string()))?,
            replaces: replaces
                .transpose()
                .map_err(|error| invalid(error.to_string()))?
                .map(|made| (made, group(7).is_some())),
            case: group(8).map(|case| case == "U"),
        })
    }

    /// `parts` are the realm and the components. Returns `None` if the rule does not apply.
    fn apply(&self, parts: &[&str], default_realm: &str) -> Result<Option<String>, SecurityError> {
        let name = match self {
            Rule::Default if parts.first() == Some(&default_realm) => parts.get(1).map(|name| (*name).to_owned()),
            Rule::Made {
                components,
                format,
                fits,
                replaces,
                ..
            } if parts.len() - 1 == *components => {
                let base = formatted(format, parts)?;
                let fits = fits.as_ref().is_none_or(|fits| fits.is_match(&base));
                fits.then(|| match replaces {
                    Some((replacement, true)) => replacement.all(&base),
                    Some((replacement, false)) => replacement.first(&base),
                    None => base,
                })
            }
            Rule::Default | Rule::Made { .. } => None,
        };
        if let Some(name) = name.as_ref().filter(|name| name.contains(['/', '@'])) {
            return Err(format!("Non-simple name {name} after a rule").into());
        }
        Ok(name.map(|name| match self {
            Rule::Made { case: Some(true), .. } => name.to_uppercase(),
            Rule::Made { case: Some(false), .. } => name.to_lowercase(),
            _ => name,
        }))
    }
}

/// Replaces each `$` and its number by the part with that number. Returns an error if a number is missing.
fn formatted(format: &str, parts: &[&str]) -> Result<String, SecurityError> {
    let mut pieces = format.split('$');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let end = piece
            .find(|letter: char| !letter.is_ascii_digit())
            .unwrap_or(piece.len());
        let (number, rest) = piece.split_at(end);
        let part = number.parse().ok().and_then(|number: usize| parts.get(number));
        text.push_str(part.ok_or_else(|| format!("index {number} from {format} is outside of the valid range"))?);
        text.push_str(rest);
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(rules: &[&str], principal: &str) -> Result<String, SecurityError> {
        let rules: Vec<String> = rules.iter().map(|rule| (*rule).to_owned()).collect();
        Rules::parse(&rules, "REALM.COM".to_owned())?.name(principal)
    }

    /// Results of Apache Kafka 4.3.1. `None` means that Kafka refuses the rules or the name.
    #[test]
    fn kerberos_principals_are_mapped_to_the_same_names_as_in_kafka() {
        let several = [
            "RULE:[1:$1](App\\..*)s/App\\.(.*)/$1/g",
            "RULE:[2:$1](App\\..*)s/App\\.(.*)/$1/g",
            "DEFAULT",
        ];
        for (rules, principal, expected) in [
            (&["DEFAULT"][..], "alice@REALM.COM", Some("alice")),
            (&["DEFAULT"], "alice/host@REALM.COM", Some("alice")),
            (&["DEFAULT"], "alice@OTHER", None),
            (&["DEFAULT"], "alice", Some("alice")),
            (&["DEFAULT"], "a/b/c@REALM.COM", None),
            (&several, "App.service-name@REALM.COM", Some("service-name")),
            (&several, "App.service-name/example.com@REALM.COM", Some("service-name")),
            (&several, "user/example.com@REALM.COM", Some("user")),
            (&["RULE:[1:$1]/L"], "User@REALM.COM", Some("user")),
            (&["RULE:[2:$1]/U"], "Test/host@OTHER", Some("TEST")),
            (&["RULE:[2:$1](Test.*)s/ABC///L"], "TestABC/host@OTHER", Some("test")),
            (&["RULE:[1:$1@$0](.*@OTHER)s/@.*//"], "alice@OTHER", Some("alice")),
            (&["RULE:[1:$1@$0](.*@OTHER)s/@.*//"], "alice@OTHERS", None),
            (&["RULE:[1:$1@$0]"], "alice@OTHER", None),
            (&["RULE:[1:$1]s/a/x/"], "banana@R", Some("bxnana")),
            (&["RULE:[1:$1]s/a/x/g"], "banana@R", Some("bxnxnx")),
            (&["RULE:[1:$3]"], "alice@R", None),
            (&["RULE:[2:$2-$1]"], "alice/h@R", Some("h-alice")),
            (&["RULE:[1:$1-$]"], "alice@R", None),
            // `\w`, `\d` and `\s` match only ASCII characters.
            (&["RULE:[1:$1]s/\\W//g"], "al-\u{ed}ce@R", Some("alce")),
            (&["RULE:[1:$1]([\\w-]+)"], "al-\u{ed}ce@R", None),
            (&["RULE:[1:$1](\\D+)"], "\u{663}@R", Some("\u{663}")),
            (&["RULE:[1:$1](\\\\w)"], "\\w@R", Some("\\w")),
        ] {
            assert_eq!(
                name(rules, principal).ok().as_deref(),
                expected,
                "{rules:?} {principal}"
            );
        }
    }

    #[test]
    fn invalid_kerberos_rules_are_refused() {
        for rule in [
            "default",
            "DEFAULT/L",
            "RULE:[1:$1",
            "RULE:[1:$1]/l",
            "RULE:[:$1]",
            "RULE:[1:$1](()",
            "RULE:[1:$1]s/a/$1/",
            "RULE:[1:$1]s/a/\\/",
        ] {
            let refused = name(&[rule], "alice@R").unwrap_err().to_string();
            assert!(refused.starts_with("Invalid rule: "), "{rule}: {refused}");
        }
    }
}
