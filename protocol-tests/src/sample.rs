//! Builds requests from their declarations alone: all numbers are zero, all names are `t0`, and all lists have one
//! element.

use crate::codec::uvarint;
use crate::declarations::{Field, Message, within};

/// The only list of a message that gets more than one element.
pub struct Plan<'a> {
    pub list: (&'a str, &'a str),
    pub elements: usize,
    /// Whether each name is different.
    pub distinct: bool,
}

struct Filling<'a> {
    message: &'a Message,
    version: i16,
    plan: Plan<'a>,
    out: Vec<u8>,
    /// Counter that makes names distinct.
    names: usize,
}

impl Filling<'_> {
    fn flexible(&self) -> bool {
        self.message.is_flexible(self.version)
    }

    fn write_struct(&mut self, name: &str) {
        let message = self.message;
        for field in &message.structs[name] {
            if field.tag.is_none() && within(field.versions, self.version) {
                self.write_field(name, field);
            }
        }
        if self.flexible() {
            self.out.push(0);
        }
    }

    fn write_field(&mut self, holder: &str, field: &Field) {
        if !field.array {
            return self.write_element(field);
        }
        let elements = if (holder, field.name.as_str()) == self.plan.list {
            self.plan.elements
        } else {
            1
        };
        if self.flexible() {
            uvarint(&mut self.out, elements as u32 + 1)
        } else {
            self.out.extend((elements as i32).to_be_bytes())
        }
        (0..elements).for_each(|_| self.write_element(field));
    }

    fn write_element(&mut self, field: &Field) {
        let flexible = self.flexible();
        match field.base.as_str() {
            "bool" | "i8" => self.out.push(0),
            "i16" | "u16" => self.out.extend([0; 2]),
            "i32" | "u32" => self.out.extend([0; 4]),
            "i64" | "f64" => self.out.extend([0; 8]),
            "uuid" => self.out.extend([7; 16]),
            "string" => {
                self.names += usize::from(self.plan.distinct);
                let name = format!("t{}", self.names);
                if flexible {
                    self.out.push(name.len() as u8 + 1)
                } else {
                    self.out.extend((name.len() as i16).to_be_bytes())
                }
                self.out.extend(name.as_bytes());
            }
            "bytes" | "records" => {
                if flexible {
                    self.out.push(1)
                } else {
                    self.out.extend([0; 4])
                }
            }
            inner => {
                if field.nullable.is_some() && !field.array {
                    self.out.push(1);
                }
                self.write_struct(inner);
            }
        }
    }
}

/// Encodes a request with its length and header. Every field has a value.
pub fn fill(message: &Message, version: i16, plan: Plan<'_>) -> Vec<u8> {
    let mut out = vec![0; 4];
    out.extend(message.key.to_be_bytes());
    out.extend(version.to_be_bytes());
    out.extend([0, 0, 0, 1]);
    out.extend([0, 1, b'a']);
    if message.is_flexible(version) {
        out.push(0);
    }
    let mut filling = Filling {
        message,
        version,
        plan,
        out,
        names: 0,
    };
    filling.write_struct(&message.name);
    let mut frame = filling.out;
    let size = frame.len() as u32 - 4;
    frame[..4].copy_from_slice(&size.to_be_bytes());
    frame
}
