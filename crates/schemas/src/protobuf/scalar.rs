//! Numbers, booleans and strings, as text and as they are encoded.

use super::options::Value;
use super::tree::Type;

const ESCAPES: [(char, char); 10] = [
    ('a', '\x07'),
    ('b', '\x08'),
    ('f', '\x0c'),
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
    ('v', '\x0b'),
    ('\\', '\\'),
    ('\'', '\''),
    ('"', '"'),
];

/// Encodes a number or a boolean. `None` if the word is not a value of the type.
pub fn to_bits(kind: Type, word: &str) -> Option<u64> {
    Some(match kind {
        Type::Bool if matches!(word, "true" | "True" | "t" | "1") => 1,
        Type::Bool if matches!(word, "false" | "False" | "f" | "0") => 0,
        Type::Double => float(word)?.to_bits(),
        Type::Float => (float(word)? as f32).to_bits().into(),
        Type::Int32 | Type::Sfixed32 | Type::Enum => i32::try_from(integer(word)?).ok()? as u64,
        Type::Int64 | Type::Sfixed64 => i64::try_from(integer(word)?).ok()? as u64,
        Type::Uint32 | Type::Fixed32 => u32::try_from(integer(word)?).ok()?.into(),
        Type::Uint64 | Type::Fixed64 => integer(word)?.try_into().ok()?,
        Type::Sint32 => zigzag(i32::try_from(integer(word)?).ok()?.into()),
        Type::Sint64 => zigzag(integer(word)?.try_into().ok()?),
        _ => return None,
    })
}

/// The reverse of [`to_bits`].
pub fn to_word(kind: Type, bits: u64) -> String {
    match kind {
        Type::Bool => (bits != 0).to_string(),
        Type::Double => format!("{:?}", f64::from_bits(bits)).to_lowercase(),
        Type::Float => format!("{:?}", f32::from_bits(bits as u32)).to_lowercase(),
        Type::Int32 | Type::Sfixed32 | Type::Enum => (bits as i32).to_string(),
        Type::Int64 | Type::Sfixed64 => (bits as i64).to_string(),
        Type::Uint32 | Type::Fixed32 => (bits as u32).to_string(),
        Type::Sint32 => unzigzag((bits as u32).into()).to_string(),
        Type::Sint64 => unzigzag(bits).to_string(),
        _ => bits.to_string(),
    }
}

/// A field's default as a descriptor has it. `None` if it is not a value of the type.
pub fn encode_default(kind: Type, value: &Value) -> Option<String> {
    match (kind, value) {
        (Type::String, Value::String(bytes)) => String::from_utf8(bytes.clone()).ok(),
        (Type::Bytes, Value::String(bytes)) => Some(escape(bytes)),
        (Type::Enum, Value::Word(word)) => Some(word.clone()),
        (_, Value::Word(word)) => Some(to_word(kind, to_bits(kind, word)?).trim_end_matches(".0").into()),
        _ => None,
    }
}

pub fn decode_default(kind: Type, text: String) -> Value {
    match kind {
        Type::String => Value::String(text.into()),
        Type::Bytes => Value::String(unescape(&text)),
        _ => Value::Word(text),
    }
}

pub fn integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let magnitude = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => u64::from_str_radix(&digits[2..], 16),
        [b'0', ..] => u64::from_str_radix(digits, 8),
        _ => digits.parse(),
    };
    Some(sign * i128::from(magnitude.ok()?))
}

fn float(word: &str) -> Option<f64> {
    (word.parse().ok())
        .or_else(|| integer(word).map(|number| number as f64))
        .or_else(|| word.strip_suffix(['f', 'F'])?.parse().ok())
}

pub fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)) as u64
}

pub fn unzigzag(bits: u64) -> i64 {
    (bits >> 1) as i64 ^ -((bits & 1) as i64)
}

pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match ESCAPES.iter().find(|(_, meaning)| *meaning == character) {
                Some(&(letter, _)) => text.extend(['\\', letter]),
                None if character.is_ascii_control() => text += &format!("\\{:03o}", character as u8),
                None => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text
}

/// A backslash that starts no known escape is dropped: older registries have stored such strings.
pub fn unescape(mut text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let Some((plain, escaped)) = text.split_once('\\') {
        bytes.extend_from_slice(plain.as_bytes());
        text = &escaped[unescape_one(escaped, &mut bytes).unwrap_or(0)..];
    }
    bytes.extend_from_slice(text.as_bytes());
    bytes
}

/// Appends the meaning of the text after a backslash, and returns how much of the text that took.
fn unescape_one(text: &str, bytes: &mut Vec<u8>) -> Option<usize> {
    let first = text.chars().next()?;
    let (start, radix, max_digits) = match first {
        '0'..='7' => (0, 8, 3),
        'x' | 'X' => (1, 16, 2),
        'u' => (1, 16, 4),
        'U' => (1, 16, 8),
        _ => {
            bytes.push(ESCAPES.iter().find(|(letter, _)| *letter == first)?.1 as u8);
            return Some(1);
        }
    };
    let digits = text[start..].chars().take(max_digits);
    let end = start + digits.take_while(|digit| digit.is_digit(radix)).count();
    let code = u32::from_str_radix(&text[start..end], radix).ok()?;
    if matches!(first, 'u' | 'U') {
        bytes.extend(char::from_u32(code)?.to_string().bytes());
    } else {
        bytes.push(code as u8);
    }
    Some(end)
}
