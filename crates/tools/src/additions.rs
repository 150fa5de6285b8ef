//! The options and commands that Kafka 4.4 has added to its tools.
//!
//! Help texts and error messages stay those of Kafka 4.3. An addition is declared by a line at the end of the help, so
//! that users see which release of Kafka they need for the same command line:
//!
//! ```text
//! New in Kafka 4.4: --random-seed <SEED>  What it does.
//! ```

const PREFIX: &str = "New in Kafka 4.4: ";

/// An option or a command.
pub struct Addition {
    /// The name of an option begins with its dashes.
    pub name: &'static str,
    pub has_value: bool,
}

/// Returns the additions that a help text declares.
pub fn declared(help: &'static str) -> impl Iterator<Item = Addition> {
    help.lines().filter_map(|line| {
        let title = line.strip_prefix(PREFIX)?.split("  ").next()?;
        Some(Addition {
            name: title.split(' ').next()?,
            has_value: title.contains(' '),
        })
    })
}

pub fn is_declaration(line: &str) -> bool {
    line.starts_with(PREFIX)
}
