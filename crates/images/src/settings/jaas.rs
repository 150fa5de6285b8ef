//! Writes names and passwords as `sasl.jaas.config` values, in Java's notation.

/// Class of the login module for the mechanism PLAIN.
pub const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
/// Class of the login module for both SCRAM mechanisms.
pub const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// Returns a value for `sasl.jaas.config`. Special characters in the options are escaped.
pub fn login<'a>(module: &str, options: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut text = format!("{module} required");
    for (key, value) in options {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        text += &format!(" {key}=\"{value}\"");
    }
    text + ";"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_in_passwords_are_escaped_in_jaas_configs() {
        let written = login("a.B", [("username", "a"), ("password", "\"b\\\n")]);
        assert_eq!(written, r#"a.B required username="a" password="\"b\\\n";"#);
    }
}
