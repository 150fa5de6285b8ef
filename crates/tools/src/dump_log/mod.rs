//! `kafka-dump-log`: prints the contents of log files, without a broker.
//!
//! The suffix of a file decides how it is read: `batches.rs` prints segments and metadata snapshots, `indexes.rs` the
//! indexes and producer snapshots. `decoder.rs` turns keys and values into text.

mod batches;
mod decoder;
mod indexes;
mod remote_log;

use crate::dump_log::batches::DumpOptions;
use crate::dump_log::decoder::Decoder;
use crate::exit::ToolExit;
use crate::options::Options;
use crate::usage::{HELP, Usage, VERSION, option, section, subject};
use crate::{failures, java_exceptions};
use std::fmt::Display;
use std::io;
use std::io::{BufWriter, Write};
use std::path::Path;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla dump-log",
    about: "Print the contents of log segments, indexes and snapshots. Needs no broker",
    subject: Some(subject("<FILE,...>", "--files")),
    sections: &[
        section("Options", &[
            option("--files <FILE,...>",
                "Files that end in .log, .checkpoint, .index, .timeindex, .txnindex or .snapshot").required(),
            option("--deep-iteration", "Print a line for each record, not only for each batch"),
            option("--print-data-log", "Also print keys and values"),
            option("--skip-record-metadata", "Omit the offset, timestamp and sizes from each record's line"),
            option("--max-bytes <BYTES>", "Read only the batches within this many bytes of each segment"),
            option("--verify-index-only", "Compare an index with its segment, without printing the entries"),
            option("--index-sanity-check", "Only run the index sanity check that a broker runs at startup"),
            option("--max-message-size <BYTES>", "Has no effect"),
            HELP,
            VERSION,
        ]),
        section("Decoders, which all print keys and values", &[
            option("--key-decoder-class [CLASS]", "StringDecoder (the default), IntegerDecoder or LongDecoder"),
            option("--value-decoder-class [CLASS]", "The decoder for values, with the same choices"),
            option("--cluster-metadata-decoder", "For __cluster_metadata and its snapshots"),
            option("--offsets-decoder", "For __consumer_offsets"),
            option("--transaction-log-decoder", "For __transaction_state"),
            option("--share-group-state-decoder", "For __share_group_state"),
            option("--remote-log-metadata-decoder", "For __remote_log_metadata"),
        ]),
    ],
    examples: &[
        ("Print the records of a segment", "ottla dump-log orders-0/00000000000000000000.log --print-data-log"),
        ("Read the metadata log",
         "ottla dump-log __cluster_metadata-0/00000000000000000000.log --cluster-metadata-decoder"),
    ],
    ..Usage::EMPTY
};

/// Size of the output buffer.
const BUFFER: usize = 64 << 10;

/// Options that print records. Each of them implies `--print-data-log`.
const PRINTING: &[&str] = &[
    "print-data-log",
    "offsets-decoder",
    "transaction-log-decoder",
    "cluster-metadata-decoder",
    "remote-log-metadata-decoder",
    "value-decoder-class",
    "key-decoder-class",
    "share-group-state-decoder",
];

/// The output of the tool, and the mismatches between files, which are printed at the end.
struct Output {
    lines: BufWriter<io::Stdout>,
    /// Headlines with their lines, in the order in which they were found. They go to standard error.
    mismatches: Vec<(String, Vec<String>)>,
}

impl Output {
    /// Prints a line. If the output is closed, the error ends the tool with the exit code 0.
    fn line(&mut self, line: impl Display) -> Result<(), ToolExit> {
        // It is not an error if the reader closes the pipe, as `head` does.
        writeln!(self.lines, "{line}").map_err(|_| ToolExit::with(0))
    }

    /// Stores a mismatch. It is printed at the end, below its headline.
    fn remember(&mut self, headline: String, line: String) {
        match self.mismatches.iter_mut().find(|(known, _)| *known == headline) {
            Some((_, lines)) => lines.push(line),
            None => self.mismatches.push((headline, vec![line])),
        }
    }
}

/// Dumps the files in the order of `--files`, and stops at the first that cannot be read. Mismatches between an index
/// and its segment are printed at the end.
pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(&USAGE, &arguments)?;
    options.help_or_version()?;
    options.require(&["files"])?;
    let mut output = Output {
        lines: BufWriter::with_capacity(BUFFER, io::stdout()),
        mismatches: Vec::new(),
    };
    let files = options.text("files")?.unwrap_or_default();
    let done = files
        .split(',')
        .try_for_each(|file| dump(Path::new(file), &options, &mut output));
    let _ = output.lines.flush();
    done?;
    for (headline, lines) in &output.mismatches {
        crate::print_error(headline);
        lines.iter().for_each(crate::print_error);
    }
    // Compaction leaves gaps between offsets.
    if output
        .mismatches
        .iter()
        .any(|(headline, _)| !headline.starts_with(batches::GAPS))
    {
        failures::report_as_ottla("An index does not match its segment.");
    }
    Ok(())
}

fn wanted(options: &Options) -> Result<DumpOptions, ToolExit> {
    let prints = PRINTING.iter().any(|option| options.has(option));
    Ok(DumpOptions {
        prints,
        is_deep: prints || options.has("deep-iteration"),
        skips_metadata: options.has("skip-record-metadata"),
        decoder: Decoder::new(options)?,
        max: u64::from(options.parsed::<u32>("max-bytes")?.unwrap_or(i32::MAX.cast_unsigned())),
    })
}

/// Dumps one file. A file with an unknown suffix is skipped with a warning.
fn dump(file: &Path, options: &Options, output: &mut Output) -> Result<(), ToolExit> {
    output.line(format_args!("Dumping {}", file.display()))?;
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let suffix = name.rfind('.').and_then(|dot| name.get(dot..)).unwrap_or_default();
    let check = indexes::IndexCheck {
        sanity_only: options.has("index-sanity-check"),
        verify_only: options.has("verify-index-only"),
    };
    let done = match suffix {
        ".log" | ".checkpoint" => batches::dump(file, &name, &wanted(options)?, output),
        ".index" => indexes::dump_offsets(file, check, output),
        ".timeindex" => indexes::dump_times(file, check, output),
        ".txnindex" => indexes::dump_aborted(file, output),
        ".snapshot" => indexes::dump_producers(file, output),
        _ => {
            // Flush first, so that standard output and standard error appear in the right order.
            let _ = output.lines.flush();
            failures::report(format_args!("Ignoring unknown file {}", file.display()));
            Ok(())
        }
    };
    done.map_err(|problem| match problem {
        Problem::Ended(ended) => ended,
        Problem::File(error) if error.kind() == io::ErrorKind::NotFound => {
            ToolExit::failed(java_exceptions::no_such_file(file.display()))
        }
        Problem::File(error) => ToolExit::failed(format!("{}: {error}", file.display())),
    })
}

/// Why the rest of a file is not printed.
enum Problem {
    Ended(ToolExit),
    /// An I/O error. `dump` adds the name of the file.
    File(io::Error),
}

impl Problem {
    fn corrupt(reason: String) -> Problem {
        Problem::Ended(ToolExit::failed(reason))
    }
}

impl From<ToolExit> for Problem {
    fn from(ended: ToolExit) -> Problem {
        Problem::Ended(ended)
    }
}

impl From<io::Error> for Problem {
    fn from(error: io::Error) -> Problem {
        Problem::File(error)
    }
}
