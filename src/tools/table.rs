//! Prints tables like some of Kafka's tools.

use crate::tools::say;

/// Prints a table whose first row contains the titles. Each cell is padded to the width of its column and followed by a
/// tab.
pub fn show<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) {
    let longest = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..COLUMNS).map(longest).collect();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}\t"));
        say(cells.collect::<String>());
    }
}
