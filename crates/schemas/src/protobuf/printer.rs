//! Prints a syntax tree as Confluent's registry does. A schema's GUID is a hash of this text, so each space counts.

use super::options::{Assignment, Key, Options, Value};
use super::scalar::escape;
use super::tree::{Enum, Field, File, ImportKind, Label, MAX_FIELD_NUMBER, Message, Reservation, Service, Type};
use std::collections::HashMap;

pub fn print(file: &File) -> String {
    let mut printer = Printer::default();
    let package = &file.package;
    if let Some(syntax) = file.syntax {
        printer.line(&format!("syntax = \"{syntax}\";"));
    }
    if !package.name.is_empty() {
        printer.line(&format!("package {};", package.name));
    }
    printer.section();
    for import in &file.imports {
        let kind = match import.kind {
            ImportKind::Plain => "",
            ImportKind::Public => "public ",
            ImportKind::Weak => "weak ",
        };
        printer.line(&format!("import {kind}{};", quote(import.path.as_bytes())));
    }
    printer.message_body(package);
    printer.section();
    for service in &file.services {
        printer.service(service);
    }
    printer.text
}

/// The messages that `map` and `group` fields declare, by name. The first field that prints one removes it.
type Implicit<'a> = HashMap<&'a str, &'a Message>;

#[derive(Default)]
struct Printer {
    text: String,
    depth: usize,
    /// Whether a line break must precede the next text. It ends the line of a `{`, or makes a blank line.
    new_section: bool,
}

impl Printer {
    fn message_body(&mut self, message: &Message) {
        let (implicit, declared): (Vec<_>, Vec<_>) = message.messages.iter().partition(|nested| nested.implicit);
        let implicit = &mut implicit
            .into_iter()
            .map(|nested| (nested.name.as_str(), nested))
            .collect();
        self.section();
        self.reservations("reserved", &message.reserved, MAX_FIELD_NUMBER);
        self.section();
        self.option_statements(&message.options);
        let plain = message.fields.iter().filter(|field| field.oneof.is_none());
        let (groups, plain): (Vec<_>, Vec<_>) = plain.partition(|field| field.kind == Type::Group);
        self.fields(&plain, implicit);
        self.section();
        for (oneof, fields) in message.oneofs.iter().zip(message.oneof_fields()) {
            self.open(&format!("oneof {} {{", oneof.name));
            self.option_statements(&oneof.options);
            self.fields(&fields, implicit);
            self.close("}\n");
        }
        self.fields(&groups, implicit);
        self.section();
        self.reservations("extensions", &message.extension_ranges, MAX_FIELD_NUMBER);
        self.section();
        for nested in declared {
            self.open(&format!("message {} {{", nested.name));
            self.message_body(nested);
            self.close("}\n");
        }
        for enumeration in &message.enums {
            self.enumeration(enumeration);
        }
        self.section();
        for block in message.extensions.chunk_by(|a, b| extendee(a) == extendee(b)) {
            self.open(&format!("extend {} {{", extendee(&block[0])));
            self.fields(&Vec::from_iter(block), implicit);
            self.close("}\n");
        }
    }

    fn fields(&mut self, fields: &[&Field], implicit: &mut Implicit) {
        self.section();
        for field in fields {
            let name = field.type_name.as_ref().map_or("", |name| name.last_part());
            let declares =
                field.kind == Type::Group || implicit.get(name).is_some_and(|entry| entry.is_entry_of(field));
            let declared = declares.then(|| implicit.remove(name)).flatten();
            self.field(field, declared);
        }
    }

    fn field(&mut self, field: &Field, declared: Option<&Message>) {
        let label = match field.label {
            None => "",
            Some(Label::Optional) => "optional ",
            Some(Label::Required) => "required ",
            Some(Label::Repeated) => "repeated ",
        };
        let group = declared.filter(|_| field.kind == Type::Group);
        let start = match (group, declared.map(|entry| &entry.fields[..])) {
            (Some(group), _) => format!("{label}group {}", group.name),
            (_, Some([key, value])) => format!("map<{}, {}> {}", key.written_type(), value.written_type(), field.name),
            _ => format!("{label}{} {}", field.written_type(), field.name),
        };
        self.put(&format!("{start} = {}", field.number));
        let mut options = field.options.written.clone();
        options.extend(field.default.clone().map(|value| Assignment::new("default", value)));
        options.extend(
            field
                .json_name
                .clone()
                .map(|name| Assignment::new("json_name", Value::String(name.into()))),
        );
        self.bracketed(&options);
        if let Some(group) = group {
            self.open(" {");
            self.message_body(group);
            self.close("}\n");
        } else {
            self.line(";");
        }
    }

    fn enumeration(&mut self, enumeration: &Enum) {
        self.open(&format!("enum {} {{", enumeration.name));
        self.reservations("reserved", &enumeration.reserved, i32::MAX);
        self.option_statements(&enumeration.options);
        for value in &enumeration.values {
            self.put(&format!("{} = {}", value.name, value.number));
            self.bracketed(&value.options.written);
            self.line(";");
        }
        self.close("}\n");
    }

    fn service(&mut self, service: &Service) {
        self.open(&format!("service {} {{", service.name));
        self.option_statements(&service.options);
        self.section();
        for method in &service.methods {
            let stream = |streaming| if streaming { "stream " } else { "" };
            let input = format!("{}{}", stream(method.client_streaming), method.input.written);
            let output = format!("{}{}", stream(method.server_streaming), method.output.written);
            self.put(&format!("rpc {} ({input}) returns ({output})", method.name));
            if !method.options.written.is_empty() {
                self.open(" {");
                self.option_statements(&method.options);
                self.close("}");
            }
            self.line(";");
        }
        self.close("}\n");
    }

    fn reservations(&mut self, keyword: &str, statements: &[Reservation], max: i32) {
        for statement in statements {
            let ranges = statement.ranges.iter().map(|&(first, last)| match last.min(max) {
                last if last == first => first.to_string(),
                last if last == max => format!("{first} to max"),
                last => format!("{first} to {last}"),
            });
            let names = statement.names.iter().map(|name| quote(name.as_bytes()));
            self.put(&format!("{keyword} {}", Vec::from_iter(ranges.chain(names)).join(", ")));
            self.bracketed(&statement.options.written);
            self.line(";");
        }
    }

    fn option_statements(&mut self, options: &Options) {
        for option in &options.written {
            self.put("option ");
            self.assignment(option);
            self.line(";");
        }
    }

    fn bracketed(&mut self, options: &[Assignment]) {
        match options {
            [] => {}
            [option] => {
                self.put(" [");
                self.assignment(option);
                self.put("]");
            }
            _ => self.one_per_line([" [", "]"], options, Self::assignment),
        }
    }

    fn assignment(&mut self, option: &Assignment) {
        let parts: Vec<_> = option.path.iter().map(|key| spell(key, ['(', ')'])).collect();
        self.put(&format!("{} = ", parts.join(".")));
        self.value(&option.value);
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Word(word) => self.put(word),
            Value::String(bytes) => self.put(&quote(bytes)),
            Value::List(values) => self.one_per_line(["[", "]"], values, Self::value),
            Value::Message(fields) => self.one_per_line(["{", "}"], fields, |printer, (key, value)| {
                printer.put(&format!("{}: ", spell(key, ['[', ']'])));
                printer.value(value);
            }),
        }
    }

    fn one_per_line<T>(&mut self, [start, end]: [&str; 2], items: &[T], print: fn(&mut Self, &T)) {
        self.line(start);
        self.depth += 1;
        for (index, item) in items.iter().enumerate() {
            print(self, item);
            self.line(if index + 1 < items.len() { "," } else { "" });
        }
        self.close(end);
    }

    fn open(&mut self, text: &str) {
        self.put(text);
        self.depth += 1;
        self.section();
    }

    fn close(&mut self, text: &str) {
        self.new_section = false;
        self.depth -= 1;
        self.put(text);
    }

    fn section(&mut self) {
        self.new_section = true;
    }

    fn line(&mut self, text: &str) {
        self.put(text);
        self.text.push('\n');
    }

    fn put(&mut self, text: &str) {
        if std::mem::take(&mut self.new_section) {
            // A blank line is indented like the braces around it.
            self.indent(self.depth.saturating_sub(1));
            self.text.push('\n');
        }
        self.indent(self.depth);
        self.text += text;
    }

    fn indent(&mut self, depth: usize) {
        if self.text.ends_with('\n') {
            self.text += &"  ".repeat(depth);
        }
    }
}

fn extendee(field: &Field) -> &str {
    field.extendee.as_ref().map_or("", |name| &name.written)
}

fn spell(key: &Key, [start, end]: [char; 2]) -> String {
    if key.is_extension {
        format!("{start}{}{end}", key.name)
    } else {
        key.name.clone()
    }
}

fn quote(bytes: &[u8]) -> String {
    format!("\"{}\"", escape(bytes))
}
