//! Parses a login in JAAS syntax: `org.…PlainLoginModule required username="a" password="b" user_a="b";`.

use crate::SecurityError;
use crate::jaas_file::known_mechanisms;
use crate::jaas_words::{Word, Words};
use std::collections::BTreeMap;

/// A login module with its options. `Debug` hides the options, because they contain passwords.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The Java class name of the login module. It tells which SASL mechanisms the login is for.
    pub module: String,
    pub options: BTreeMap<String, String>,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Login({}, hidden)", self.module)
    }
}

/// Parses the value of `sasl.jaas.config`, which contains one login. Error messages contain no values, because they may
/// be secret.
pub fn parse(text: &str) -> Result<Login, SecurityError> {
    let mut words = Words::of(text);
    let mut logins = Vec::new();
    while let Some(word) = words.read()? {
        logins.push(login(word, &mut words)?);
    }
    match <[Login; 1]>::try_from(logins) {
        Ok([login]) => known_mechanisms(&login.module).map(|_| login),
        Err(logins) if logins.is_empty() => Err("Login module not specified in JAAS config".into()),
        Err(logins) => Err(format!(
            "JAAS config property contains {} login modules, should be 1 module",
            logins.len()
        )
        .into()),
    }
}

/// Parses one login after its module name: the control flag, then `key=value` options up to the semicolon. The flag is
/// checked but not used.
fn login(module: Word, words: &mut Words<'_>) -> Result<Login, SecurityError> {
    let module = match module {
        Word::Text(module) => module,
        Word::Sign(sign) => return Err(format!("Unexpected `{sign}` in JAAS config").into()),
    };
    match words.read()? {
        Some(Word::Text(flag)) => {
            let flags = ["REQUIRED", "REQUISITE", "SUFFICIENT", "OPTIONAL"];
            if !flags.contains(&flag.to_uppercase().as_str()) {
                return Err("Invalid login module control flag in JAAS config".into());
            }
        }
        _ => return Err("Login module control flag not specified in JAAS config".into()),
    }
    let mut options = BTreeMap::new();
    loop {
        let key = match words.read()? {
            Some(Word::Sign(';')) => return Ok(Login { module, options }),
            Some(Word::Text(key)) => key,
            _ => return Err("JAAS config entry not terminated by semi-colon".into()),
        };
        let value = match (words.read()?, words.read()?) {
            (Some(Word::Sign('=')), Some(Word::Text(value))) => value,
            _ => return Err(format!("Value not specified for key '{key}' in JAAS config").into()),
        };
        options.insert(key, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jaas_login_modules_are_parsed_with_java_syntax() {
        let text = "org.x.PlainLoginModule /*/ who */ required username=\"a b\" password='it\\'s;' // the rest\n user_a-b=\"1\";";
        let login = parse(text).unwrap();
        let options: Vec<(&str, &str)> = login.options.iter().map(|(key, value)| (&**key, &**value)).collect();
        assert_eq!(login.module, "org.x.PlainLoginModule");
        assert_eq!(options, [("password", "it's;"), ("user_a-b", "1"), ("username", "a b")]);
        assert!(!format!("{login:?}").contains("it's"));
    }

    #[test]
    fn backslash_escapes_in_jaas_values_are_parsed_as_in_java() {
        for (written, read) in [
            (r"a\b\\c\wd", "a\u{8}\\cwd"),
            (r"\7a\1019\4019", "\u{7}aA9 19"),
            (r"\a\t\n\v\f\r", "\u{7}\t\n\u{b}\u{c}\r"),
        ] {
            let login = parse(&format!("a.PlainLoginModule required password=\"{written}\";")).unwrap();
            assert_eq!(login.options["password"], read, "{written}");
        }
    }

    #[test]
    fn jaas_errors_do_not_contain_passwords() {
        for (text, reason) in [
            ("", "Login module not specified in JAAS config"),
            ("a.B", "Login module control flag not specified in JAAS config"),
            ("a.B maybe;", "Invalid login module control flag in JAAS config"),
            (
                "a.B required password=",
                "Value not specified for key 'password' in JAAS config",
            ),
            (
                "a.B required password=1234;",
                "Value not specified for key 'password' in JAAS config",
            ),
            (
                "a.B required password=\"secret\"",
                "JAAS config entry not terminated by semi-colon",
            ),
            (
                "a.B required password=\"secret;",
                "JAAS config has an unterminated quote",
            ),
            (
                "com.sun.security.auth.module.JndiLoginModule required;",
                "No LoginModule found for com.sun.security.auth.module.JndiLoginModule",
            ),
            (
                "a.B required; a.C required;",
                "JAAS config property contains 2 login modules, should be 1 module",
            ),
        ] {
            assert_eq!(parse(text), Err(reason.into()), "{text}");
        }
    }
}
