//! Whether a reader's schema can read the records of a writer's schema.
//!
//! Messages are matched by name, and fields by number. All messages of the file are compared, because a record may be
//! any of them. Imported messages are compared if a field uses them.

use super::tree::{Label, Type, keyword};
use super::types::{Definition, Member, Types};
use super::{NAME_BYTES_PER_STEP, ProtobufSchema, wire};
use crate::limits::MAX_INCOMPATIBILITIES;
use crate::{Budget, Direction, Error, Incompatibility};
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

pub fn check(
    reader: &ProtobufSchema,
    writer: &ProtobufSchema,
    direction: Direction,
    budget: &Budget,
) -> Result<Vec<Incompatibility>, Error> {
    let mut comparison = Comparison {
        reader: &reader.types,
        writer: &writer.types,
        direction,
        pending: VecDeque::new(),
        seen: HashSet::new(),
        found: Vec::new(),
    };
    let read = &reader.file.package.name;
    let written = &writer.file.package.name;
    if read != written {
        // All type names differ now, which would only repeat this reason.
        comparison.report(
            "PACKAGE_CHANGED",
            "The package",
            &format!("'{read}'"),
            &format!("'{written}'"),
        );
        return Ok(comparison.found);
    }
    budget.spend(writer.types.definitions.len())?;
    comparison.match_messages();
    while let Some((read, written)) = comparison.pending.pop_front()
        && comparison.found.len() < MAX_INCOMPATIBILITIES
    {
        let read = &reader.types.definitions[read];
        let written = &writer.types.definitions[written];
        budget.spend(steps(read) + steps(written))?;
        comparison.compare_fields(read, written);
        comparison.compare_oneofs(read, written);
    }
    Ok(comparison.found)
}

fn steps(message: &Definition) -> usize {
    let oneofs = message.oneofs.iter().map(|name| 4 + name.len() / NAME_BYTES_PER_STEP);
    1 + 2 * message.members.len() + oneofs.sum::<usize>()
}

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    direction: Direction,
    /// Pairs of a reader's and a writer's message. A queue needs no stack for long chains of types.
    pending: VecDeque<(usize, usize)>,
    seen: HashSet<(usize, usize)>,
    found: Vec<Incompatibility>,
}

impl Comparison<'_> {
    fn match_messages(&mut self) {
        let is_own_message = |found: &Definition| found.file == 0 && !found.is_enum;
        for (id, written) in self.writer.definitions.iter().enumerate() {
            // A map's entry comes and goes with its field.
            if !is_own_message(written) || written.map_entry {
                continue;
            }
            match self.reader.id(&written.name) {
                Some(read) if is_own_message(&self.reader.definitions[read]) => self.enqueue((read, id)),
                _ => self.report(
                    "MESSAGE_REMOVED",
                    &format!("The message '{}'", written.name),
                    "missing",
                    "present",
                ),
            }
        }
    }

    fn enqueue(&mut self, pair: (usize, usize)) {
        if self.seen.insert(pair) {
            self.pending.push_back(pair);
        }
    }

    fn compare_fields(&mut self, reader: &Definition, writer: &Definition) {
        let is_required = |member: &Member| member.label == Some(Label::Required);
        for (number, read) in &reader.members {
            let written = writer.members.get(number);
            if is_required(read) && !written.is_some_and(is_required) {
                self.report(
                    "REQUIRED_FIELD_ADDED",
                    &field(reader, read),
                    "required",
                    written.map_or("missing", label),
                );
            }
            let Some(written) = written else { continue };
            if let Some(kind) = self.type_change(read, written) {
                self.report(
                    kind,
                    &field(reader, read),
                    &type_of(read, self.reader),
                    &type_of(written, self.writer),
                );
            } else if wire::is_numeric(read.kind)
                && read.is_repeated() != written.is_repeated()
                && written.label.is_some()
            {
                // Repeated numbers may be packed, which a singular field cannot read. The other way round is safe,
                // but Confluent's registry refuses it for an `optional` field.
                self.report(
                    "FIELD_NUMERIC_LABEL_CHANGED",
                    &field(reader, read),
                    label(read),
                    label(written),
                );
            }
        }
        for (number, written) in &writer.members {
            if is_required(written) && !reader.members.contains_key(number) {
                self.report("REQUIRED_FIELD_REMOVED", &field(writer, written), "missing", "required");
            }
        }
    }

    fn type_change(&mut self, read: &Member, written: &Member) -> Option<&'static str> {
        if family(read.kind) != family(written.kind) {
            let scalars = !read.is_message() && !written.is_message();
            return Some(if scalars {
                "FIELD_SCALAR_KIND_CHANGED"
            } else {
                "FIELD_KIND_CHANGED"
            });
        }
        let pair = read.type_id.zip(written.type_id).filter(|_| read.is_message())?;
        let read = &self.reader.definitions[pair.0];
        let written = &self.writer.definitions[pair.1];
        // A map's entry is named after its field, and fields may be renamed.
        if read.name != written.name && !(read.map_entry && written.map_entry) {
            return Some("FIELD_NAMED_TYPE_CHANGED");
        }
        self.enqueue(pair);
        None
    }

    /// A reader keeps only one field of a oneof, so the writer must not be able to set two of them.
    fn compare_oneofs(&mut self, reader: &Definition, writer: &Definition) {
        let indexes: HashMap<_, _> = reader.oneofs.iter().zip(0usize..).collect();
        let namesakes: Vec<_> = writer.oneofs.iter().map(|name| indexes.get(name).copied()).collect();
        let existing: HashSet<_> = namesakes.iter().flatten().collect();
        let mut first_moved = BTreeMap::new();
        for (number, written) in &writer.members {
            let expected = written.oneof.and_then(|oneof| *namesakes.get(oneof)?);
            let actual = reader.members.get(number).and_then(|read| read.oneof);
            let kind = match (expected, actual) {
                _ if expected == actual => continue,
                (None, Some(oneof)) if existing.contains(&oneof) => "FIELD_MOVED_TO_EXISTING_ONEOF",
                (None, Some(oneof)) => {
                    let first = *first_moved.entry(oneof).or_insert(written);
                    let only_renamed = first.oneof.is_some() && first.oneof == written.oneof;
                    if first.number == written.number || only_renamed {
                        continue;
                    }
                    "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
                }
                _ => "ONEOF_FIELD_REMOVED",
            };
            self.report(
                kind,
                &field(writer, written),
                &place(reader, *number),
                &place(writer, *number),
            );
        }
    }

    fn report(&mut self, kind: &'static str, subject: &str, read: &str, written: &str) {
        if self.found.len() < MAX_INCOMPATIBILITIES {
            let (reader, writer) = (self.direction.reader(), self.direction.writer());
            let description =
                format!("{subject} is {read} in the {reader} schema, but {written} in the {writer} schema");
            self.found.push(Incompatibility { kind, description });
        }
    }
}

/// Types of the same family can read each other's values.
fn family(kind: Type) -> Type {
    match kind {
        Type::Int64 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => Type::Int32,
        Type::Sint64 => Type::Sint32,
        Type::Sfixed32 => Type::Fixed32,
        Type::Sfixed64 => Type::Fixed64,
        Type::Bytes => Type::String,
        other => other,
    }
}

fn field(owner: &Definition, member: &Member) -> String {
    format!(
        "The field '{}' at path '#/{}/{}'",
        member.name, owner.name, member.number
    )
}

fn type_of(member: &Member, types: &Types) -> String {
    match types.get(member.type_id) {
        Some(named) => format!("the {} {}", keyword(member.kind), named.name),
        None => keyword(member.kind),
    }
}

fn label(member: &Member) -> &'static str {
    match member.label {
        None => "singular",
        Some(Label::Optional) => "optional",
        Some(Label::Required) => "required",
        Some(Label::Repeated) => "repeated",
    }
}

fn place(owner: &Definition, number: i32) -> String {
    match owner.members.get(&number).map(|member| owner.oneofs.get(member.oneof?)) {
        Some(Some(oneof)) => format!("one of the fields of the oneof '{oneof}'"),
        Some(None) => "outside of any oneof".into(),
        None => "missing".into(),
    }
}
