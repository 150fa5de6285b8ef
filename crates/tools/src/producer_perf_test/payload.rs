//! Values of the test records.

use crate::commands::Arguments;
use crate::exit::ToolExit;
use crate::print_line;
use crate::producer_perf_test::random::JavaRandom;
use regex::Regex;
use std::path::Path;

/// How the values are made.
pub enum Payload {
    /// Random letters, different in each record.
    Letters(Vec<u8>),
    /// The same letters as Kafka's tool makes. They are slower to make, so they are used only with `--random-seed`.
    SeededLetters(Vec<u8>),
    /// A random line of `--payload-file`.
    Lines(Vec<String>),
    /// The number of the record as text.
    Number(String),
}

impl Payload {
    /// Chooses by the options: `--payload-file`, or else `--record-size`, or else the numbers of the records.
    pub fn new(arguments: &Arguments) -> Result<Payload, ToolExit> {
        if let Some(file) = arguments.text("--payload-file") {
            let delimiter = arguments.text("--payload-delimiter").unwrap_or("\\n");
            return read(Path::new(file), delimiter).map(Payload::Lines);
        }
        Ok(match arguments.number::<usize>("--record-size") {
            Some(size) if arguments.has("--random-seed") => Payload::SeededLetters(vec![0; size]),
            Some(size) => Payload::Letters(vec![0; size]),
            None => Payload::Number(String::new()),
        })
    }

    /// Returns the value for the record with this number.
    pub fn next(&mut self, number: u64, random: &mut JavaRandom) -> &[u8] {
        match self {
            Payload::Letters(bytes) => {
                // One random number gives eight letters: each of its bytes is scaled to the range A to Z.
                for eight in bytes.chunks_mut(8) {
                    for (letter, byte) in eight.iter_mut().zip(random.bytes()) {
                        *letter = b'A' + ((u16::from(byte) * 26) >> 8) as u8;
                    }
                }
                bytes
            }
            Payload::SeededLetters(bytes) => {
                bytes.fill_with(|| b'A' + random.below(26) as u8);
                bytes
            }
            Payload::Lines(lines) => {
                let place = random.below(lines.len().clamp(1, i32::MAX as usize) as u32);
                lines.get(place as usize).map_or(&[], |line| line.as_bytes())
            }
            Payload::Number(text) => {
                *text = number.to_string();
                text.as_bytes()
            }
        }
    }
}

/// Reads the payload file and splits it at `delimiter`, which is a regular expression.
fn read(file: &Path, delimiter: &str) -> Result<Vec<String>, ToolExit> {
    let shown = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    print_line(format_args!("Reading payloads from: {}", shown.display()));
    let bytes = std::fs::read(file).unwrap_or_default();
    if bytes.is_empty() {
        return Err(ToolExit::failed("File does not exist or empty file provided."));
    }
    let delimiter = Regex::new(delimiter).map_err(|_| ToolExit::failed(format!("{delimiter} is an invalid regex.")))?;
    let text = String::from_utf8_lossy(&bytes);
    let mut lines: Vec<String> = delimiter.split(&text).map(str::to_owned).collect();
    // A delimiter at the end does not start another line.
    lines.pop_if(|last| last.is_empty());
    print_line(format_args!("Number of records read: {}", lines.len()));
    Ok(lines)
}
