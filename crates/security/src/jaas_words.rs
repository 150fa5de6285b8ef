//! Splits JAAS login configurations into words, for `sasl.jaas.config` and for JAAS files.

use crate::SecurityError;
use std::str::Chars;

/// A password from a file or a Kubernetes secret often ends with a line break that its owner cannot see.
const LINE_BREAK: &str = "JAAS config has a line break inside quotes (remove it from the password or other value, also \
                          at its end, or add the missing quote)";

/// A word of the text: a name or string, or a single character with a meaning.
pub enum Word {
    Text(String),
    Sign(char),
}

/// A reader of the words of a text.
pub struct Words<'a> {
    text: &'a str,
    unread: Chars<'a>,
    /// Position in bytes at which the latest word begins.
    word_start: usize,
}

impl<'a> Words<'a> {
    pub fn of(text: &'a str) -> Words<'a> {
        Words {
            text,
            unread: text.chars(),
            word_start: 0,
        }
    }

    /// The line of the word that was read last, or that could not be read. Lines count from 1.
    pub(crate) fn line(&self) -> usize {
        1 + self.text[..self.word_start].matches('\n').count()
    }

    /// Reads the next word, and skips white space and comments before it. Returns `None` at the end of the text.
    pub fn read(&mut self) -> Result<Option<Word>, SecurityError> {
        Ok(self.read_as_written()?.map(|(word, _)| word))
    }

    /// Reads a word. Also returns it as written, with quotes and escapes.
    pub(crate) fn read_as_written(&mut self) -> Result<Option<(Word, &'a str)>, SecurityError> {
        loop {
            let rest = self.unread.as_str();
            let Some(letter) = self.unread.next() else {
                return Ok(None);
            };
            if !letter.is_whitespace() {
                self.word_start = self.text.len() - rest.len();
            }
            let word = match letter {
                letter if letter.is_whitespace() => continue,
                '/' if rest.starts_with("//") => {
                    self.unread.find(|letter| *letter == '\n');
                    continue;
                }
                '/' if rest.starts_with("/*") => {
                    self.skip_comment();
                    continue;
                }
                '"' | '\'' => Word::Text(self.quoted(letter)?),
                // Java reads this as the start of a number. A text has to be quoted.
                sign if sign.is_ascii_digit() || ".-".contains(sign) => Word::Sign(sign),
                letter if is_of_word(letter) => Word::Text(self.rest_of_word(letter)),
                sign => Word::Sign(sign),
            };
            let written = &rest[..rest.len() - self.unread.as_str().len()];
            return Ok(Some((word, written)));
        }
    }

    fn next_if(&mut self, wanted: impl Fn(char) -> bool) -> Option<char> {
        let next = self.unread.clone().next().filter(|letter| wanted(*letter))?;
        self.unread.next();
        Some(next)
    }

    fn skip_comment(&mut self) {
        // Skip the star of `/*`, so that `/*/` does not count as a complete comment.
        self.unread.next();
        let mut last = None;
        for letter in self.unread.by_ref() {
            if (last, letter) == (Some('*'), '/') {
                return;
            }
            last = Some(letter);
        }
    }

    fn rest_of_word(&mut self, first: char) -> String {
        let mut word = String::from(first);
        while let Some(letter) = self.next_if(is_of_word) {
            word.push(letter);
        }
        word
    }

    /// Reads an octal escape. As in Java it is at most 255, so a third digit is read only if the first one is at most
    /// 3.
    fn octal(&mut self, first: char) -> char {
        let max = if first <= '3' { 3 } else { 2 };
        let mut code = 0;
        let mut digit = Some(first);
        for left in (0..max).rev() {
            let Some(value) = digit.and_then(|digit| digit.to_digit(8)) else {
                break;
            };
            code = code * 8 + value;
            digit = self.next_if(|next| left > 0 && next.is_digit(8));
        }
        char::from_u32(code).unwrap_or_default()
    }

    /// Reads a string after its opening quote, and resolves escapes. It must end on the same line.
    fn quoted(&mut self, quote: char) -> Result<String, SecurityError> {
        let unended = || "JAAS config has an unterminated quote".to_owned();
        let mut text = String::new();
        loop {
            match self.unread.next().ok_or_else(unended)? {
                letter if letter == quote => return Ok(text),
                '\n' if self.unread.as_str().contains(quote) => return Err(LINE_BREAK.into()),
                '\\' => text.push(match self.unread.next().ok_or_else(unended)? {
                    'a' => '\u{7}',
                    'b' => '\u{8}',
                    't' => '\t',
                    'n' => '\n',
                    'v' => '\u{b}',
                    'f' => '\u{c}',
                    'r' => '\r',
                    first @ '0'..='7' => self.octal(first),
                    letter => letter,
                }),
                letter => text.push(letter),
            }
        }
    }
}

fn is_of_word(letter: char) -> bool {
    letter.is_alphanumeric() || "._-$".contains(letter) || letter > '\u{a0}'
}
