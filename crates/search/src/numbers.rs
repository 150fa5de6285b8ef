//! Integers that clients write in binary.

/// Spring for Apache Kafka and Spring Cloud Stream write these headers of dead letters and retries in binary.
const NUMERIC_HEADERS: [&str; 13] = [
    "kafka_deliveryAttempt",
    "kafka_dlt-original-offset",
    "kafka_dlt-original-partition",
    "kafka_dlt-original-timestamp",
    "kafka_original-offset",
    "kafka_original-partition",
    "kafka_original-timestamp",
    "retry_topic-attempts",
    "retry_topic-backoff-timestamp",
    "retry_topic-original-timestamp",
    "x-original-offset",
    "x-original-partition",
    "x-original-timestamp",
];

/// The number, if Java's `IntegerSerializer` or `LongSerializer` may have written these bytes.
pub fn integer(bytes: &[u8]) -> Option<i64> {
    big_endian(bytes).filter(|_| matches!(bytes.len(), 4 | 8))
}

/// The number in one of Spring's headers. Other libraries use the same names, but write digits.
pub fn header_number(name: &[u8], value: &[u8]) -> Option<i64> {
    let is_numeric = NUMERIC_HEADERS.iter().any(|known| known.as_bytes() == name);
    big_endian(value).filter(|_| is_numeric && !value.iter().all(u8::is_ascii_digit))
}

fn big_endian(bytes: &[u8]) -> Option<i64> {
    let (first, rest) = bytes.split_first().filter(|_| bytes.len() <= 8)?;
    let append = |number: i64, byte: &u8| number << 8 | i64::from(*byte);
    Some(rest.iter().fold(i64::from(*first as i8), append))
}
