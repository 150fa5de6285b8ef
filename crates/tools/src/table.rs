//! Prints tables like some of Kafka's tools.

use crate::print_line;

/// Prints a table whose first row contains the titles. Each cell is padded to the width of its column and followed by a
/// tab.
pub fn show<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) {
    let longest = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..COLUMNS).map(longest).collect();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}\t"));
        print_line(cells.collect::<String>());
    }
}

/// The width of a column with these values, in the tools for groups.
pub fn widest<'a>(values: impl IntoIterator<Item = &'a str>) -> usize {
    let widths = values.into_iter().map(|value| value.chars().count());
    widths.max().unwrap_or(0).max(15)
}
