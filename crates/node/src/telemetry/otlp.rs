//! OpenTelemetry's format for metrics (OTLP), which is a Protocol Buffers message:
//!
//! ```text
//! MetricsData      1: ResourceMetrics…
//! ResourceMetrics  1: Resource (1: KeyValue…)   2: ScopeMetrics (2: Metric…)…
//! Metric           1: name   5: Gauge (1: NumberDataPoint…)   7: Sum (1: NumberDataPoint…   2: temporality   3: is monotonic)
//! NumberDataPoint  4: double   6: integer   7: KeyValue…
//! KeyValue         1: key   2: AnyValue (1: string   2: bool   3: integer   4: double)
//! ```
//!
//! The fields are read in place. Generated code would build the whole message, which takes a hundred times the size of a
//! hostile one. All functions return `None` for malformed input.

use compact_str::{CompactString, ToCompactString};

/// Maximum number of data points and of their attributes that are read from one push. Java clients have a few hundred points.
const MOST_POINTS: usize = 5_000;
const MOST_ATTRIBUTES: usize = 16;
/// The temporality of a sum that reports its change since the last push.
const DELTA: u64 = 1;
/// The wire type of strings and messages.
const DELIMITED: u64 = 2;

/// One value of a gauge or a sum.
#[derive(Debug, PartialEq)]
pub(super) struct Point<'a> {
    pub name: &'a str,
    pub attributes: Vec<(&'a str, CompactString)>,
    pub value: f64,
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
    /// The field as it is encoded.
    whole: &'a [u8],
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
        let (before, tag) = (rest, varint(&mut rest)?);
        let (bits, content): (u64, &[u8]) = match tag & 7 {
            0 => (varint(&mut rest)?, &[]),
            1 => (u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?), &[]),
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
            whole: before.get(..before.len() - rest.len())?,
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

/// The number and the content of a field. As in all of Protocol Buffers, the last one counts, and a missing one is zero.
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
                if is_wanted(name) {
                    each(metric, 5, |gauge| add_points(name, gauge, &mut points))?;
                    each(metric, 7, |sum| add_points(name, sum, &mut points))?;
                }
                Some(())
            })
        })
    })?;
    Some(points)
}

/// A gauge is read as a sum without temporality.
fn add_points<'a>(name: &'a str, sum: &'a [u8], points: &mut Vec<Point<'a>>) -> Option<()> {
    let (is_delta, is_counter) = (last(sum, 2)?.0 == DELTA, last(sum, 3)?.0 != 0);
    each(sum, 1, |point| {
        let (mut value, mut attributes) = (0.0, Vec::new());
        each_field(point, |field| {
            match field.number {
                4 => value = f64::from_bits(field.bits),
                6 => value = field.bits.cast_signed() as f64,
                7 if attributes.len() < MOST_ATTRIBUTES => attributes.push(attribute(field.content)?),
                _ => {}
            }
            Some(())
        })?;
        if points.len() < MOST_POINTS {
            points.push(Point {
                name,
                attributes,
                value,
                is_counter,
                is_delta,
            });
        }
        Some(())
    })
}

fn attribute(pair: &[u8]) -> Option<(&str, CompactString)> {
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

/// Copies the wanted metrics, and gives their resources these attributes. Neighbours with the same resource get a common
/// one: Java clients send one for each metric, and so the labels are written only once.
pub(super) fn relabel(
    data: &[u8],
    labels: &[(&str, CompactString)],
    is_wanted: impl Fn(&str) -> bool,
) -> Option<Vec<u8>> {
    let mut resources: Vec<(&[u8], Vec<u8>)> = Vec::new();
    each(data, 1, |of_resource| {
        let (resource, mut scopes) = (last(of_resource, 1)?.1, Vec::new());
        each(of_resource, 2, |scope| {
            let mut kept = Vec::new();
            copy_fields(scope, 2, &is_wanted, &mut kept)?;
            put(&mut scopes, 2, &kept);
            Some(())
        })?;
        match resources.last_mut().filter(|(previous, _)| *previous == resource) {
            Some((_, earlier)) => earlier.extend(scopes),
            None => resources.push((resource, scopes)),
        }
        (resources.len() <= MOST_RESOURCES).then_some(())
    })?;
    let mut labelled = Vec::new();
    for (resource, scopes) in resources {
        let (mut attributes, mut of_resource) = (Vec::new(), Vec::new());
        let is_free = |key: &str| labels.iter().all(|(label, _)| *label != key);
        copy_fields(resource, 1, is_free, &mut attributes)?;
        for (label, text) in labels {
            put(&mut attributes, 1, &text_attribute(label, text));
        }
        put(&mut of_resource, 1, &attributes);
        of_resource.extend(scopes);
        put(&mut labelled, 1, &of_resource);
    }
    Some(labelled)
}

/// Maximum number of different resources in one push. Each gets a copy of the labels.
const MOST_RESOURCES: usize = 100;

/// Copies a message, but of the fields with this number only those whose name is kept.
fn copy_fields(message: &[u8], number: u64, keeps: impl Fn(&str) -> bool, out: &mut Vec<u8>) -> Option<()> {
    each_field(message, |field| {
        if field.number != number || keeps(name_of(field.content)?) {
            out.extend(field.whole);
        }
        Some(())
    })
}

pub(super) fn text_attribute(key: &str, text: &str) -> Vec<u8> {
    let (mut pair, mut value) = (Vec::new(), Vec::new());
    put(&mut value, 1, text.as_bytes());
    put(&mut pair, 1, key.as_bytes());
    put(&mut pair, 2, &value);
    pair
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
