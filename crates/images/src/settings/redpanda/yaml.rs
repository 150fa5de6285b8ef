//! Builds a tree from the events of the YAML parser.
//!
//! The library's own tree is not used: it has no merge keys, no limit for aliases, and turns a name like `007` into a
//! number. Here scalars stay text until a setting asks for a type.

use std::collections::BTreeMap;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

/// Limit for the text, and for all copies that anchors and aliases make.
const MAX_BYTES: usize = 1 << 20;
/// The tree is built and read recursively.
const MAX_DEPTH: usize = 32;

pub type Mapping = BTreeMap<String, Yaml>;

/// A YAML value, with aliases and merge keys resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Yaml {
    Null,
    Text(String),
    List(Vec<Yaml>),
    Mapping(Mapping),
}

impl Yaml {
    /// Parses one document. Further documents must be empty, because their settings would be ignored.
    pub fn parse(text: &str) -> Result<Yaml, String> {
        if text.len() > MAX_BYTES {
            return Err(format!("invalid YAML: more than {MAX_BYTES} bytes"));
        }
        // The parser takes this character for the end of the text. Files in UTF-16 are full of it.
        if text.contains('\0') {
            return Err("invalid YAML: it contains a NUL character".to_owned());
        }
        let mut builder = Builder {
            parser: Parser::new_from_str(text.trim_start_matches('\u{feff}')),
            anchors: BTreeMap::new(),
            copied_bytes: 0,
            line: 1,
        };
        builder
            .document()
            .map_err(|reason| format!("invalid YAML in line {}: {reason}", builder.line))
    }

    /// The items of a list. A single value counts as a list of one.
    pub fn items(&self) -> &[Yaml] {
        match self {
            Yaml::Null => &[],
            Yaml::List(items) => items,
            single => std::slice::from_ref(single),
        }
    }

    /// Adds the memory for a copy at `depth` to `bytes`, and checks both limits.
    fn count_copy(&self, depth: usize, bytes: &mut usize) -> Result<(), String> {
        *bytes += size_of::<Yaml>();
        match self {
            Yaml::Null => {}
            Yaml::Text(text) => *bytes += text.len(),
            Yaml::List(items) => items.iter().try_for_each(|item| item.count_copy(depth + 1, bytes))?,
            Yaml::Mapping(fields) => {
                for (key, value) in fields {
                    *bytes += key.len();
                    value.count_copy(depth + 1, bytes)?;
                }
            }
        }
        if *bytes > MAX_BYTES || depth > MAX_DEPTH {
            return Err("aliases expand too much".to_owned());
        }
        Ok(())
    }
}

struct Builder<'a> {
    parser: Parser<std::str::Chars<'a>>,
    /// Complete values by the parser's number for their anchor.
    anchors: BTreeMap<usize, Yaml>,
    copied_bytes: usize,
    /// Line of the last event or error.
    line: usize,
}

impl Builder<'_> {
    fn event(&mut self) -> Result<Event, String> {
        let (event, marker) = self.parser.next_token().map_err(|error| {
            self.line = error.marker().line();
            error.info().to_owned()
        })?;
        self.line = marker.line();
        Ok(event)
    }

    fn document(&mut self) -> Result<Yaml, String> {
        let mut document = Yaml::Null;
        loop {
            match self.event()? {
                Event::StreamEnd => return Ok(document),
                Event::DocumentStart => match self.value(0)? {
                    None | Some(Yaml::Null) => {}
                    Some(value) if document == Yaml::Null => document = value,
                    Some(_) => return Err("there is more than one document".to_owned()),
                },
                _ => {}
            }
        }
    }

    /// Reads the next value. Returns `None` at the end of the list or mapping around it.
    fn value(&mut self, depth: usize) -> Result<Option<Yaml>, String> {
        if depth > MAX_DEPTH {
            return Err("values are nested too deeply".to_owned());
        }
        let (value, anchor) = match self.event()? {
            Event::Scalar(text, TScalarStyle::Plain, anchor, None) if is_null(&text) => (Yaml::Null, anchor),
            Event::Scalar(text, _, anchor, _) => (Yaml::Text(text), anchor),
            Event::SequenceStart(anchor, _) => {
                let items = std::iter::from_fn(|| self.value(depth + 1).transpose());
                (Yaml::List(items.collect::<Result<_, _>>()?), anchor)
            }
            Event::MappingStart(anchor, _) => (Yaml::Mapping(self.mapping(depth + 1)?), anchor),
            Event::Alias(anchor) => {
                let value = self.anchors.get(&anchor).ok_or("an alias refers to itself")?;
                value.count_copy(depth, &mut self.copied_bytes)?;
                return Ok(Some(value.clone()));
            }
            _ => return Ok(None),
        };
        if anchor != 0 {
            value.count_copy(depth, &mut self.copied_bytes)?;
            self.anchors.insert(anchor, value.clone());
        }
        Ok(Some(value))
    }

    fn mapping(&mut self, depth: usize) -> Result<Mapping, String> {
        let mut fields = Mapping::new();
        while let Some(key) = self.value(depth)? {
            let Yaml::Text(key) = key else {
                return Err("a key must be text".to_owned());
            };
            if fields.contains_key(&key) {
                return Err(format!("{key} is set twice"));
            }
            fields.insert(key, self.value(depth)?.unwrap_or(Yaml::Null));
        }
        // The mapping's own keys win over merged ones, and earlier merged ones over later ones.
        for merged in fields.remove("<<").unwrap_or(Yaml::Null).items() {
            let Yaml::Mapping(merged) = merged else {
                return Err("<< can only merge mappings".to_owned());
            };
            for (key, value) in merged {
                fields.entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
        Ok(fields)
    }
}

fn is_null(text: &str) -> bool {
    matches!(text, "" | "~" | "null" | "Null" | "NULL")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_notations_give_the_same_tree() {
        let expected = Yaml::parse("{a: {x: '007'}, b: {x: '007', y: [z]}}").unwrap();
        for text in [
            "a: # c\n  x: 007 # c\n\"b\":\n  x: \"007\"\n  y:\n  - z",
            "\u{feff}a:\r\n  x: 007\r\nb:\r\n  x: 007\r\n  y:\r\n    [z]\r\n",
            "---\na: &a {x: 007}\nb:\n  y: [z]\n  <<: [*a, {x: 1, y: 2}]\n---\n",
        ] {
            assert_eq!(Yaml::parse(text).as_ref(), Ok(&expected), "{text}");
        }
    }

    #[test]
    fn invalid_ambiguous_and_huge_documents_are_refused() {
        let chain = |copies: usize, length: usize| {
            let link = |n: usize| format!("- &a{} [{}]\n", n + 1, format!("*a{n}, ").repeat(copies));
            format!("- &a0 x\n{}", (0..length).map(link).collect::<String>())
        };
        for (text, reason) in [
            ("a: [", "invalid YAML"),
            ("a: 1\na: 2", "line 2: a is set twice"),
            ("a: 1\n---\nb: 2", "more than one document"),
            ("a: 1\n\0b: 2", "NUL"),
            ("&a [*a]", "itself"),
            ("<<: a", "merge"),
            (&"- ".repeat(100_000), "too deeply"),
            (&"[".repeat(100_000), "invalid YAML"),
            (&" ".repeat(MAX_BYTES + 1), "bytes"),
            (&chain(9, 20), "aliases"),
            (&chain(1, 40), "aliases"),
        ] {
            let error = Yaml::parse(text).unwrap_err();
            assert!(error.contains(reason), "{reason}: {error}");
        }
    }
}
