//! Values of the test records.

use crate::commands::Arguments;
use crate::exit::ToolExit;
use crate::print_line;
use ottla_types::seeded::SeededRandom;
use regex::Regex;
use std::path::Path;

/// How the values are made.
pub enum Payload {
    /// Random letters, different in each record.
    Letters { bytes: Vec<u8>, random: SeededRandom },
    /// A random line of `--payload-file`.
    Lines { lines: Vec<String>, random: SeededRandom },
    /// The number of the record as text.
    Number(String),
}

impl Payload {
    /// Chooses by the options: `--payload-file`, or else `--record-size`, or else the numbers of the records.
    pub fn new(arguments: &Arguments) -> Result<Payload, ToolExit> {
        // The seed is the same in each run, so that runs can be compared.
        let random = SeededRandom(1);
        if let Some(file) = arguments.text("--payload-file") {
            let delimiter = arguments.text("--payload-delimiter").unwrap_or("\\n");
            let lines = read(Path::new(file), delimiter)?;
            return Ok(Payload::Lines { lines, random });
        }
        Ok(match arguments.number::<usize>("--record-size") {
            Some(size) => Payload::Letters {
                bytes: vec![0; size],
                random,
            },
            None => Payload::Number(String::new()),
        })
    }

    /// Returns the value for the record with this number.
    pub fn next(&mut self, number: u64) -> &[u8] {
        match self {
            Payload::Letters { bytes, random } => {
                // One random number gives eight letters: each of its bytes is scaled to the range A to Z.
                for eight in bytes.chunks_mut(8) {
                    for (letter, byte) in eight.iter_mut().zip(random.draw().to_le_bytes()) {
                        *letter = b'A' + ((u16::from(byte) * 26) >> 8) as u8;
                    }
                }
                bytes
            }
            Payload::Lines { lines, random } => {
                let place = random.draw() % lines.len().max(1) as u64;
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
