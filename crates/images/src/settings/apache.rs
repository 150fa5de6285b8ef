//! How the images `apache/kafka` and `apache/kafka-native` turn environment variables into configuration.
//!
//! The rules for names and secrets are in `variables.rs`. This file adds what only these images do: they require a
//! cluster id, and they combine the variables with a mounted file.

use crate::settings::variables::{Completing, value};
use crate::settings::{Environment, Secrets, lines, security_keys, variables};
use ottla_config::Properties;

/// Adds variables that the image derives from others. Returns the lines that the image prints meanwhile.
pub fn complete(environment: &mut Environment, secrets: Secrets<'_>) -> Result<Vec<String>, String> {
    let mut told = Vec::new();
    let has_roles = value(environment, "KAFKA_PROCESS_ROLES").is_some();
    let mut completing = Completing {
        environment,
        secrets,
        missing: |name| format!("{name} environment variable not set"),
    };
    if has_roles {
        told.push("Running in KRaft mode...".to_owned());
        completing.needed("CLUSTER_ID")?;
    }
    completing.listeners()?;
    told.extend(completing.security()?);
    Ok(told)
}

/// Returns the text of `server.properties`: the mounted file, then the variables, which win because they come last.
/// `default`, the image's own file, is used only if there is neither. So even a single variable discards all of its
/// values.
pub fn server_properties(environment: &Environment, mounted: Option<&str>, default: &str) -> String {
    let given: Properties = variables::keys(environment);
    let text = match (mounted, given.is_empty()) {
        (Some(mounted), true) => mounted.to_owned(),
        (Some(mounted), false) => format!("{mounted}\n{}", lines(&given)),
        (None, _) => lines(&given),
    };
    if text.trim().is_empty() {
        default.to_owned()
    } else {
        text
    }
}

/// Fails if a security variable has no effect in `file`, the result of `server_properties`.
pub fn check_security(environment: &Environment, file: &str) -> Result<(), String> {
    security_keys::check_in_file(&variables::keys(environment), file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::environment;

    fn run(given: &str) -> Result<(String, String), String> {
        let mut environment = environment(given);
        let secrets = |path: &str| path.ends_with("_there").then(|| b"secret\n".to_vec());
        let told = complete(&mut environment, &secrets)?;
        let text = server_properties(&environment, None, "usual=1\n");
        Ok((told.join(" "), text.lines().collect::<Vec<_>>().join(" ")))
    }

    #[test]
    fn environment_variables_become_properties_or_are_refused() {
        for (given, expected) in [
            ("PATH=/bin KAFKA_VERSION=4 KAFKA_HEAP_OPTS=-Xmx1g", Ok(("", "usual=1"))),
            ("KAFKA_NUM_PARTITIONS=3", Ok(("", "num.partitions=3"))),
            ("KAFKA_JMX_PORT=9101 KAFKA_LOG_DIRS=", Ok(("", "jmx.port=9101"))),
            (
                "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://h:9092",
                Ok((
                    "",
                    "advertised.listeners=PLAINTEXT://h:9092 listeners=PLAINTEXT://0.0.0.0:9092",
                )),
            ),
            (
                "KAFKA_ADVERTISED_LISTENERS=A://h:1 KAFKA_LISTENERS=A://:2",
                Ok(("", "advertised.listeners=A://h:1 listeners=A://:2")),
            ),
            (
                "KAFKA_PROCESS_ROLES=broker",
                Err("CLUSTER_ID environment variable not set"),
            ),
            (
                "CLUSTER_ID=x KAFKA_PROCESS_ROLES=controller KAFKA_ADVERTISED_LISTENERS=",
                Ok(("Running in KRaft mode...", "process.roles=controller")),
            ),
            (
                "CLUSTER_ID=x KAFKA_PROCESS_ROLES=controller KAFKA_ADVERTISED_LISTENERS=A://h:1",
                Err("KAFKA_ADVERTISED_LISTENERS is not supported on a KRaft controller."),
            ),
            (
                "KAFKA_ADVERTISED_LISTENERS=SSL://h:1",
                Err("KAFKA_SSL_KEYSTORE_FILENAME environment variable not set"),
            ),
            (
                "KAFKA_ADVERTISED_LISTENERS=SSL://h:1 KAFKA_SSL_KEYSTORE_FILENAME=gone",
                Err("/etc/kafka/secrets/gone file does not exist"),
            ),
            (
                "KAFKA_ADVERTISED_LISTENERS=SASL_PLAINTEXT://h:1",
                Err("KAFKA_OPTS environment variable not set"),
            ),
        ] {
            let expected = expected.map(|(told, text)| (told.to_owned(), text.to_owned()));
            assert_eq!(run(given), expected.map_err(str::to_owned), "{given}");
        }
    }

    #[test]
    fn keystore_and_truststore_passwords_are_read_from_files() {
        let given = "KAFKA_ADVERTISED_LISTENERS=SSL://h:1 KAFKA_SSL_KEYSTORE_FILENAME=k_there KAFKA_SSL_KEY_CREDENTIALS=p_there \
                     KAFKA_SSL_KEYSTORE_CREDENTIALS=p_there KAFKA_SSL_CLIENT_AUTH=required";
        let refused = run(given);
        assert_eq!(
            refused,
            Err("KAFKA_SSL_TRUSTSTORE_FILENAME environment variable not set".to_owned())
        );
        let more = "KAFKA_SSL_TRUSTSTORE_FILENAME=t_there KAFKA_SSL_TRUSTSTORE_CREDENTIALS=p_there";
        let (told, text) = run(&format!("{given} {more}")).expect("complete");
        assert_eq!(told, "SSL is enabled.");
        for line in [
            "ssl.key.password=secret",
            "ssl.keystore.location=/etc/kafka/secrets/k_there",
            "ssl.keystore.password=secret",
            "ssl.truststore.location=/etc/kafka/secrets/t_there",
            "ssl.truststore.password=secret",
        ] {
            assert!(text.split(' ').any(|given| given == line), "{line}: {text}");
        }
    }

    #[test]
    fn environment_variables_override_a_mounted_properties_file() {
        let given = environment("KAFKA_NUM_PARTITIONS=3");
        let text = server_properties(&given, Some("num.partitions=1"), "usual=1");
        assert_eq!(text, "num.partitions=1\nnum.partitions=3\n");
        assert_eq!(server_properties(&Environment::new(), Some("a=1"), "usual=1"), "a=1");
        assert_eq!(
            server_properties(&Environment::new(), Some(" \n"), "usual=1"),
            "usual=1"
        );
    }
}
