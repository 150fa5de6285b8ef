//! Formats numbers like Java's `printf`.

/// Formats a number with `digits` decimal places. Infinity, which a rate over no time results in, is spelled as in
/// Java.
pub fn fixed(value: f64, digits: usize) -> String {
    match value {
        _ if value == f64::INFINITY => "Infinity".to_owned(),
        _ if value == f64::NEG_INFINITY => "-Infinity".to_owned(),
        _ => format!("{value:.digits$}"),
    }
}

/// Converts bytes to mebibytes, which Kafka's tools call MB.
pub fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}
