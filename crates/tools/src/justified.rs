//! Formats paragraphs like Kafka's newer tools: all lines but the last are filled with blanks to the same width.

/// Width of a full line.
const WIDTH: usize = 75;

/// Wraps a text and justifies its lines. Error messages in `commands.rs` go through this, so that they equal Kafka's
/// byte for byte.
pub fn paragraph(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    let mut line = String::new();
    for piece in pieces(text) {
        if line.chars().count() + piece.chars().count() > WIDTH {
            lines.push(filled(line.trim()));
            line.clear();
        }
        line += piece;
    }
    lines.push(line);
    lines.join("\n")
}

/// Widens the gaps between words until the line is full. Blanks that cannot be spread evenly go to the gaps in the
/// middle.
fn filled(line: &str) -> String {
    let words: Vec<&str> = line.split(' ').filter(|word| !word.is_empty()).collect();
    let gaps = words.len().saturating_sub(1);
    if gaps == 0 {
        return line.to_owned();
    }
    let missing = WIDTH.saturating_sub(line.chars().count());
    let each = missing / gaps;
    let rest = missing % gaps;
    let middle = (gaps - rest).div_ceil(2);
    let mut filled = String::with_capacity(WIDTH);
    for (gap, word) in words.iter().enumerate() {
        filled += word;
        if gap < gaps {
            let more = usize::from((middle..middle + rest).contains(&gap));
            filled.push_str(&" ".repeat(1 + each + more));
        }
    }
    filled
}

/// Splits a text at every place where a line may end.
fn pieces(text: &str) -> Vec<&str> {
    let letters: Vec<(usize, char)> = text.char_indices().collect();
    let mut pieces = Vec::new();
    let mut from = 0;
    for index in 1..letters.len() {
        let before = if index >= 2 { letters[index - 2].1 } else { ' ' };
        let (at, next) = letters[index];
        if may_end(before, letters[index - 1].1, next) {
            pieces.extend(text.get(from..at));
            from = at;
        }
    }
    pieces.extend(text.get(from..));
    pieces
}

/// Whether a line may end between `last` and `next`, according to Java's rules. `before` is the character before
/// `last`. It tells a hyphen from a minus sign, and a closing quote from an opening one.
fn may_end(before: char, last: char, next: char) -> bool {
    if next == ' ' || last == ' ' {
        return next != ' ';
    }
    match last {
        '-' if next.is_ascii_digit() => before.is_alphanumeric(),
        '-' => next.is_alphanumeric(),
        '.' | ',' => next.is_alphabetic(),
        ':' | ';' | '!' | '?' | ')' | ']' | '}' | '%' => next.is_alphanumeric(),
        '"' => before != ' ' && before != '(' && next.is_alphanumeric(),
        _ => last.is_alphanumeric() && "([{".contains(next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected text is from Kafka's `kafka-cluster`.
    #[test]
    fn lines_are_justified_with_extra_spaces() {
        let text =
            "kafka-cluster: error: one of the arguments --bootstrap-server/-b --bootstrap-controller/-C is required";
        let expected = "kafka-cluster:  error:  one  of   the  arguments  --bootstrap-server/-b  --\nbootstrap-controller/-C is required";
        assert_eq!(paragraph(text), expected);
    }
}
