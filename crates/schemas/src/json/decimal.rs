//! Exact numbers. In floating point, the bounds of a 64-bit integer would be rounded, and 0.3 no multiple of 0.1.

use std::cmp::Ordering;
use std::fmt;

/// Jackson has the same limit.
const MAX_DIGITS: usize = 1000;
const MAX_MAGNITUDE: i64 = 999_999_999;

/// The number `digits` × 10 ^ `exponent`.
#[derive(Clone, Default, Hash)]
pub(super) struct Decimal {
    negative: bool,
    /// Without leading or trailing zeros, so empty for zero.
    digits: Box<str>,
    exponent: i64,
    /// The zeros that were written after `digits`. They only matter for printing.
    zeros: u16,
}

impl Decimal {
    /// Reads a JSON number. `None` if it exceeds a limit.
    pub fn parse(text: &str) -> Option<Decimal> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let written = [whole, fraction].concat();
        let written = written.trim_start_matches(['-', '0']);
        let digits = written.trim_end_matches('0');
        let zeros = u16::try_from(written.len() - digits.len()).ok()?;
        let number = Decimal {
            negative: text.starts_with('-') && !digits.is_empty(),
            digits: digits.into(),
            exponent: i64::from(exponent.parse::<i32>().ok()?) - fraction.len() as i64 + i64::from(zeros),
            zeros,
        };
        (written.len() <= MAX_DIGITS && number.magnitude().abs() <= MAX_MAGNITUDE).then_some(number)
    }

    pub fn of(count: usize) -> Decimal {
        Decimal::parse(&count.to_string()).unwrap_or_default()
    }

    /// The same number in a form that does not depend on how it was written.
    pub fn canonical(&self) -> Decimal {
        if self.digits.is_empty() {
            return Decimal::default();
        }
        // Messages should say 100, not 1E+2.
        let zeros = if (0..20).contains(&self.exponent) {
            self.exponent as u16
        } else {
            0
        };
        Decimal { zeros, ..self.clone() }
    }

    pub fn is_integer(&self) -> bool {
        self.exponent >= 0 || self.digits.is_empty()
    }

    pub fn sign(&self) -> Ordering {
        if self.negative {
            Ordering::Less
        } else {
            self.digits.len().cmp(&0)
        }
    }

    pub fn compare(&self, other: &Decimal) -> Ordering {
        let absolute = (self.magnitude(), &self.digits).cmp(&(other.magnitude(), &other.digits));
        self.sign().cmp(&other.sign()).then(match self.sign() {
            Ordering::Less => absolute.reverse(),
            Ordering::Equal => Ordering::Equal,
            Ordering::Greater => absolute,
        })
    }

    /// Neither may be zero. Numbers with over 19 significant digits may be missed.
    pub fn is_multiple_of(&self, divisor: &Decimal) -> bool {
        let shift = self.exponent - divisor.exponent;
        let (Ok(digits), Ok(modulus @ 1..)) = (self.digits.parse::<u64>(), divisor.digits.parse::<u64>()) else {
            return shift >= 0 && self.digits == divisor.digits;
        };
        // The modulus has fewer than 64 factors 2 or 5, so further zeros change nothing.
        let modulus = u128::from(modulus);
        shift >= 0 && (0..shift.min(64)).fold(u128::from(digits) % modulus, |rest, _| rest * 10 % modulus) == 0
    }

    /// The exponent of the first digit.
    fn magnitude(&self) -> i64 {
        self.exponent + self.digits.len().max(1) as i64 - 1
    }
}

/// The notation of Java's `BigDecimal`.
impl fmt::Display for Decimal {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        let sign = if self.negative { "-" } else { "" };
        let digits = format!("{:0>1}{}", self.digits, "0".repeat(self.zeros.into()));
        let scale = i64::from(self.zeros) - self.exponent;
        let magnitude = self.magnitude();
        if scale == 0 {
            write!(out, "{sign}{digits}")
        } else if scale > 0 && magnitude >= -6 {
            let padded = format!("{digits:0>width$}", width = scale as usize + 1);
            let (whole, fraction) = padded.split_at(padded.len() - scale as usize);
            write!(out, "{sign}{whole}.{fraction}")
        } else {
            let (first, rest) = digits.split_at(1);
            let point = if rest.is_empty() { "" } else { "." };
            write!(out, "{sign}{first}{point}{rest}E{magnitude:+}")
        }
    }
}
