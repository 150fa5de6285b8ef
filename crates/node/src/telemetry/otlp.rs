//! OpenTelemetry's format for metrics (OTLP), which is a Protocol Buffers message:
//!
//! ```text
//! MetricsData      1: ResourceMetrics…
//! ResourceMetrics  1: Resource (1: KeyValue…)   2: ScopeMetrics (2: Metric…)…
//! Metric           1: name   5: Gauge (1: NumberDataPoint…)
//!                  7: Sum (1: NumberDataPoint…   2: temporality   3: is monotonic)
//! NumberDataPoint  2: start time   3: time   4: double   6: integer   7: KeyValue…
//! KeyValue         1: key   2: AnyValue (1: string   2: bool   3: integer   4: double)
//! ```
//!
//! The fields are read in place. Generated code would build the whole message, which takes a hundred times the size of
//! a hostile one. All functions return `None` for malformed input.

use compact_str::{CompactString, ToCompactString};

/// Maximum number of data points and of their attributes that are read from one push. Java clients have a few hundred
/// points.
const MAX_POINTS: usize = 5_000;
const MAX_ATTRIBUTES: usize = 16;
/// Points with a longer name, or a longer attribute, are dropped.
const MAX_TEXT_LENGTH: usize = 300;
/// The temporality of a sum that reports its change since the last push.
const DELTA: u8 = 1;
const CUMULATIVE: u8 = 2;
// The wire types of 64-bit numbers, and of strings and messages.
const FIXED: u64 = 1;
const DELIMITED: u64 = 2;

/// A key and its value.
pub(super) type Attribute<'a> = (&'a str, CompactString);

/// One value of a gauge or a sum.
#[derive(Debug, PartialEq)]
pub(super) struct Point<'a> {
    pub name: &'a str,
    pub attributes: Vec<Attribute<'a>>,
    pub value: f64,
    /// The start and the end of the time that the value covers, in nanoseconds.
    times: [u64; 2],
    is_sum: bool,
    /// Whether the metric only grows.
    pub is_counter: bool,
    /// Whether the value has to be added to the previous one.
    pub is_delta: bool,
}

/// A field of a message.
struct Field<'a> {
    number: u64,
    /// The value of a number, as bits.
    bits: u64,
    /// The value of a string or a message.
    content: &'a [u8],
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = rest.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

/// Calls `visit` for each field of a message.
fn each_field<'a>(mut rest: &'a [u8], mut visit: impl FnMut(Field<'a>) -> Option<()>) -> Option<()> {
    while !rest.is_empty() {
        let tag = varint(&mut rest)?;
        let (bits, content): (u64, &[u8]) = match tag & 7 {
            0 => (varint(&mut rest)?, &[]),
            FIXED => (u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?), &[]),
            DELIMITED => {
                let length = usize::try_from(varint(&mut rest)?).ok()?;
                (0, rest.split_off(..length)?)
            }
            5 => (u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?).into(), &[]),
            _ => return None,
        };
        visit(Field {
            number: tag >> 3,
            bits,
            content,
        })?;
    }
    Some(())
}

/// Calls `visit` with the content of each field that has this number.
fn each<'a>(message: &'a [u8], number: u64, mut visit: impl FnMut(&'a [u8]) -> Option<()>) -> Option<()> {
    each_field(message, |field| {
        if field.number == number {
            visit(field.content)?;
        }
        Some(())
    })
}

/// The number and the content of a field. As in all of Protocol Buffers, the last one counts, and a missing one is
/// zero.
fn last(message: &[u8], number: u64) -> Option<(u64, &[u8])> {
    let mut found: (u64, &[u8]) = (0, &[]);
    each_field(message, |field| {
        if field.number == number {
            found = (field.bits, field.content);
        }
        Some(())
    })?;
    Some(found)
}

/// The first field of a metric is its name, and that of an attribute is its key.
fn name_of(message: &[u8]) -> Option<&str> {
    str::from_utf8(last(message, 1)?.1).ok()
}

/// The values of the wanted gauges and sums. Kafka's clients send no other kinds of metrics.
pub(super) fn points(data: &[u8], is_wanted: impl Fn(&str) -> bool) -> Option<Vec<Point<'_>>> {
    let mut points = Vec::new();
    each(data, 1, |resource| {
        each(resource, 2, |scope| {
            each(scope, 2, |metric| {
                let name = name_of(metric)?;
                if name.len() <= MAX_TEXT_LENGTH && is_wanted(name) {
                    each(metric, 5, |gauge| add_points(name, gauge, false, &mut points))?;
                    each(metric, 7, |sum| add_points(name, sum, true, &mut points))?;
                }
                Some(())
            })
        })
    })?;
    Some(points)
}

/// A gauge is read as a sum without temporality.
fn add_points<'a>(name: &'a str, sum: &'a [u8], is_sum: bool, points: &mut Vec<Point<'a>>) -> Option<()> {
    let is_delta = last(sum, 2)?.0 == u64::from(DELTA);
    let is_counter = last(sum, 3)?.0 != 0;
    each(sum, 1, |point| {
        let mut value = 0.0;
        let mut times = [0; 2];
        let mut attributes = Vec::new();
        each_field(point, |field| {
            match field.number {
                2 => times[0] = field.bits,
                3 => times[1] = field.bits,
                4 => value = f64::from_bits(field.bits),
                6 => value = field.bits.cast_signed() as f64,
                7 if attributes.len() < MAX_ATTRIBUTES => attributes.push(attribute(field.content)?),
                _ => {}
            }
            Some(())
        })?;
        if points.len() < MAX_POINTS && attributes.iter().all(is_short) {
            points.push(Point {
                name,
                attributes,
                value,
                times,
                is_sum,
                is_counter,
                is_delta,
            });
        }
        Some(())
    })
}

fn is_short((key, text): &Attribute<'_>) -> bool {
    key.len().max(text.len()) <= MAX_TEXT_LENGTH
}

fn attribute(pair: &[u8]) -> Option<Attribute<'_>> {
    let mut text = CompactString::default();
    each_field(last(pair, 2)?.1, |field| {
        text = match field.number {
            1 => str::from_utf8(field.content).ok()?.into(),
            2 => (field.bits != 0).to_compact_string(),
            3 => field.bits.cast_signed().to_compact_string(),
            4 => f64::from_bits(field.bits).to_compact_string(),
            _ => CompactString::default(),
        };
        Some(())
    })?;
    Some((name_of(pair)?, text))
}

/// The attributes with which a client describes itself, such as its group. They are the same for all its metrics.
pub(super) fn resource(data: &[u8]) -> Option<Vec<Attribute<'_>>> {
    let mut attributes = Vec::new();
    each(last(last(data, 1)?.1, 1)?.1, 1, |pair| {
        if attributes.len() < MAX_ATTRIBUTES {
            attributes.extend(Some(attribute(pair)?).filter(is_short));
        }
        Some(())
    })?;
    Some(attributes)
}

/// Encodes the points of one client. `labels` replace the client's attributes with the same keys.
///
/// No bytes of the client are copied unread, because a collector refuses the metrics of all clients in a request that
/// it cannot parse.
pub(super) fn encode(points: &[Point<'_>], resource: &[Attribute<'_>], labels: &[Attribute<'_>]) -> Vec<u8> {
    let is_free = |(key, _): &&Attribute<'_>| labels.iter().all(|(label, _)| label != key);
    let (mut attributes, mut scope) = (Vec::new(), Vec::new());
    for (key, text) in resource.iter().filter(is_free).chain(labels) {
        put(&mut attributes, 1, &text_attribute(key, text));
    }
    for point in points {
        let mut fields = Vec::new();
        for (number, bits) in [(2, point.times[0]), (3, point.times[1]), (4, point.value.to_bits())] {
            fields.push((number << 3 | FIXED) as u8);
            fields.extend(bits.to_le_bytes());
        }
        for (key, text) in point.attributes.iter().filter(is_free) {
            put(&mut fields, 7, &text_attribute(key, text));
        }
        put(&mut scope, 2, &metric(point, &fields));
    }
    within(1, &[within(1, &attributes), within(2, &scope)].concat())
}

/// A gauge or a sum with one encoded point.
fn metric(point: &Point<'_>, fields: &[u8]) -> Vec<u8> {
    let mut metric = within(1, point.name.as_bytes());
    let mut data = within(1, fields);
    if point.is_sum {
        let temporality = if point.is_delta { DELTA } else { CUMULATIVE };
        data.extend([2 << 3, temporality, 3 << 3, point.is_counter.into()]);
    }
    put(&mut metric, if point.is_sum { 7 } else { 5 }, &data);
    metric
}

/// A message with one field.
pub(super) fn within(number: u64, content: &[u8]) -> Vec<u8> {
    let mut message = Vec::new();
    put(&mut message, number, content);
    message
}

pub(super) fn text_attribute(key: &str, text: &str) -> Vec<u8> {
    [within(1, key.as_bytes()), within(2, &within(1, text.as_bytes()))].concat()
}

/// Appends a field with a string or a message.
pub(super) fn put(out: &mut Vec<u8>, number: u64, content: &[u8]) {
    for mut value in [number << 3 | DELIMITED, content.len() as u64] {
        while value >= 0x80 {
            out.push(value as u8 | 0x80);
            value >>= 7;
        }
        out.push(value as u8);
    }
    out.extend(content);
}
