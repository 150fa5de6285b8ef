//! `config.providers` (KIP-297): replaces variables such as `${provider:path:key}` and `${provider:key}` in values.
//!
//! Kafka's three providers are supported by their class names. Other classes cannot be loaded. The caller does the I/O
//! through the trait `Provider`.

use crate::Properties;
use crate::error::ConfigError;
use std::collections::BTreeMap;

/// Java package of Kafka's own providers.
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// The supported providers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProviderKind {
    /// Reads keys of a properties file.
    File,
    /// Reads files of a directory. The file name is the key, and the content is the value.
    Directory,
    /// Reads environment variables.
    Environment,
}

impl ProviderKind {
    fn of_class(class: &str) -> Option<ProviderKind> {
        match class.strip_prefix(PACKAGE)? {
            "FileConfigProvider" => Some(ProviderKind::File),
            "DirectoryConfigProvider" => Some(ProviderKind::Directory),
            "EnvVarConfigProvider" => Some(ProviderKind::Environment),
            _ => None,
        }
    }
}

/// A configured provider.
pub trait Provider {
    /// Returns `None` to leave the variable as it is.
    fn value(&self, path: &str, key: &str) -> Result<Option<String>, ConfigError>;
}

/// Replaces all variables that a provider knows. `open` creates a provider from its parameters.
pub fn expand(
    given: &Properties,
    open: impl Fn(ProviderKind, &Properties) -> Result<Box<dyn Provider>, ConfigError>,
) -> Result<Properties, ConfigError> {
    let mut providers = BTreeMap::new();
    let names = given.get("config.providers").map_or("", String::as_str);
    for name in names.split(',').filter(|name| !name.is_empty()) {
        let key = format!("config.providers.{name}.class");
        let Some(class) = given.get(&key) else { continue };
        let kind = ProviderKind::of_class(class).ok_or_else(|| {
            let known = "Could not load config provider class: there are File-, Directory- and EnvVarConfigProvider of";
            ConfigError::value(&key, class, &format!("{known} {}", PACKAGE.trim_end_matches('.')))
        })?;
        let opened = open(kind, &parameters(given, name))?;
        providers.insert(name, opened);
    }
    let mut expanded = given.clone();
    if !providers.is_empty() {
        for text in expanded.values_mut() {
            *text = replace(text, &providers)?;
        }
    }
    Ok(expanded)
}

/// The values of `config.providers.<provider>.param.*`, without that prefix.
fn parameters(given: &Properties, provider: &str) -> Properties {
    let prefix = format!("config.providers.{provider}.param.");
    let own = given
        .iter()
        .filter_map(|(name, text)| Some((name.strip_prefix(&prefix)?.to_owned(), text.clone())));
    own.collect()
}

/// Replaces the variables in one value. The inserted text is not searched for further variables.
fn replace(text: &str, providers: &BTreeMap<&str, Box<dyn Provider>>) -> Result<String, ConfigError> {
    let mut replaced = String::new();
    let mut rest = text;
    while let Some(AroundVariable {
        before,
        variable,
        after,
    }) = next_variable(rest)
    {
        let value = match providers.get(variable.provider) {
            Some(provider) => provider.value(variable.path, variable.key)?,
            None => None,
        };
        match value {
            Some(value) => replaced.extend([before, &value]),
            None => replaced.push_str(&rest[..rest.len() - after.len()]),
        }
        rest = after;
    }
    replaced.push_str(rest);
    Ok(replaced)
}

/// The parts of `${provider:path:key}`. The path is empty in the short form `${provider:key}`.
struct Variable<'a> {
    provider: &'a str,
    path: &'a str,
    key: &'a str,
}

/// A text that is split at a variable.
struct AroundVariable<'a> {
    before: &'a str,
    variable: Variable<'a>,
    after: &'a str,
}

/// Splits a text at its next variable: the part before it, the variable, and the rest.
fn next_variable(text: &str) -> Option<AroundVariable<'_>> {
    let mut from = 0;
    loop {
        let (before, opened) = text.get(from..)?.split_once("${")?;
        let (inside, after) = opened.split_once('}')?;
        let begins = from + before.len();
        let Some((provider, rest)) = inside.split_once(':') else {
            // Without a colon this is no variable of a provider. Leave it, and search on.
            from = begins + 2;
            continue;
        };
        let (path, key) = rest.split_once(':').unwrap_or(("", rest));
        return Some(AroundVariable {
            before: &text[..begins],
            variable: Variable { provider, path, key },
            after,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::properties;

    struct Echo;

    impl Provider for Echo {
        fn value(&self, path: &str, key: &str) -> Result<Option<String>, ConfigError> {
            match key {
                "none" => Ok(None),
                "wrong" => Err(ConfigError::Invalid("it is wrong".to_owned())),
                _ => Ok(Some(format!("<{path}|{key}>"))),
            }
        }
    }

    fn expanded(text: &str) -> Result<String, ConfigError> {
        let given = properties(&[
            ("config.providers", "a,b"),
            ("config.providers.a.class", &format!("{PACKAGE}FileConfigProvider")),
            ("config.providers.a.param.allowed.paths", "/x"),
            ("key", text),
        ]);
        let open = |kind: ProviderKind, parameters: &Properties| {
            assert_eq!(
                (kind, parameters),
                (ProviderKind::File, &properties(&[("allowed.paths", "/x")]))
            );
            Ok(Box::new(Echo) as Box<dyn Provider>)
        };
        let expanded = expand(&given, open)?;
        Ok(expanded["key"].clone())
    }

    #[test]
    fn config_provider_variables_are_replaced_if_they_are_known() {
        for (text, expected) in [
            ("${a:k}", "<|k>"),
            ("x${a:p:k}y${a:l}", "x<p|k>y<|l>"),
            ("${a:p:k:l}", "<p|k:l>"),
            ("${a:}", "<|>"),
            ("${a:none}-${b:k}-${a:k}", "${a:none}-${b:k}-<|k>"),
            ("${a}${a:k}", "${a}<|k>"),
            ("${a:k", "${a:k"),
            ("${é${a:k}", "${é${a:k}"),
            ("", ""),
        ] {
            assert_eq!(expanded(text), Ok(expected.to_owned()), "{text}");
        }
        assert_eq!(
            expanded("${a:wrong}"),
            Err(ConfigError::Invalid("it is wrong".to_owned()))
        );
    }

    #[test]
    fn an_unknown_provider_class_is_refused() {
        let given = properties(&[
            ("config.providers", "v"),
            ("config.providers.v.class", "com.example.Vault"),
        ]);
        let refused = expand(&given, |_, _| Ok(Box::new(Echo))).map_err(|error| error.message());
        let said = "Invalid value com.example.Vault for configuration config.providers.v.class: Could not load config \
                    provider class: there are File-, Directory- and EnvVarConfigProvider of \
                    org.apache.kafka.common.config.provider";
        assert_eq!(refused, Err(said.to_owned()));
    }
}
