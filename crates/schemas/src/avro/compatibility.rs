//! Whether a reader can read all that a writer may write: the specification's "Schema Resolution", with the verdicts
//! and the kinds of reasons of Java's `SchemaCompatibility`.

use super::model::{Body, Definition, Field, Model, Primitive, Type};
use super::{deeper, excerpt, spend_on_name};
use crate::limits::MAX_INCOMPATIBILITIES;
use crate::{Budget, Direction, Error, Incompatibility};
use std::collections::{HashMap, HashSet};

/// The cost of remembering a pair of types or a branch. With it, the budget limits the memory too.
const STEPS_PER_ENTRY: usize = 8;
/// The cost of wording a reason, which may be dropped again if another branch of a union fits.
const STEPS_PER_REASON: usize = 100;
const MAX_LISTED_SYMBOLS: usize = 10;

pub(super) fn check(
    reader: &Model,
    writer: &Model,
    direction: Direction,
    budget: &Budget,
) -> Result<Vec<Incompatibility>, Error> {
    let mut comparison = Comparison {
        reader,
        writer,
        direction,
        budget,
        pairs: HashMap::new(),
        unions: HashMap::new(),
        path: Vec::new(),
        reasons: Vec::new(),
    };
    comparison.types(&reader.root, &writer.root)?;
    Ok(comparison.reasons)
}

/// The kind of the first reason, or `None` if the types are compatible.
type FirstMismatch = Option<&'static str>;

/// The branches of a union by what they can read, so that large unions do not take quadratic time.
type BranchIndex<'a> = HashMap<BranchKey<'a>, Vec<usize>>;

#[derive(PartialEq, Eq, Hash)]
enum BranchKey<'a> {
    Unnamed,
    SimpleName(&'a str),
    Alias(&'a str),
}

/// One step of a path into the reader's schema.
enum Segment<'a> {
    Field(usize, &'a str),
    Branch(usize),
    Element(&'static str),
}

struct Comparison<'a> {
    reader: &'a Model,
    writer: &'a Model,
    direction: Direction,
    budget: &'a Budget,
    /// Named types that were compared. A pair counts as compatible while it is being compared, which ends recursion.
    pairs: HashMap<(usize, usize), FirstMismatch>,
    /// The reader's unions, by their address.
    unions: HashMap<*const [Type], BranchIndex<'a>>,
    path: Vec<Segment<'a>>,
    reasons: Vec<Incompatibility>,
}

impl<'a> Comparison<'a> {
    fn types(&mut self, reader: &'a Type, writer: &'a Type) -> Result<FirstMismatch, Error> {
        self.budget.spend(1)?;
        match (reader, writer) {
            (_, Type::Union(branches)) => {
                let mut failure = None;
                for branch in branches {
                    failure = failure.or(self.types(reader, branch)?);
                }
                Ok(failure)
            }
            (Type::Union(branches), _) => self.any_branch(branches, writer),
            _ if !self.kinds_match(reader, writer) => self.report("TYPE_MISMATCH", &|this| {
                let read = describe(this.reader, reader);
                let written = describe(this.writer, writer);
                format!("has the type {read}, which cannot read {written}")
            }),
            (Type::Array(reader, _), Type::Array(writer, _)) => self.enter(Segment::Element("items"), reader, writer),
            (Type::Map(reader, _), Type::Map(writer, _)) => self.enter(Segment::Element("values"), reader, writer),
            (Type::Named(reader), Type::Named(writer)) => self.named(*reader, *writer),
            _ => Ok(None),
        }
    }

    fn enter(&mut self, segment: Segment<'a>, reader: &'a Type, writer: &'a Type) -> Result<FirstMismatch, Error> {
        deeper(self.path.len())?;
        self.path.push(segment);
        let failure = self.types(reader, writer);
        self.path.pop();
        failure
    }

    fn kinds_match(&self, reader: &Type, writer: &Type) -> bool {
        match (reader, writer) {
            (Type::Primitive(reader, _), Type::Primitive(writer, _)) => reader == writer || promotes(*writer, *reader),
            (Type::Array(..), Type::Array(..)) | (Type::Map(..), Type::Map(..)) => true,
            (Type::Named(reader), Type::Named(writer)) => {
                self.reader.definitions[*reader].body.kind() == self.writer.definitions[*writer].body.kind()
            }
            _ => false,
        }
    }

    /// If no branch fits, the reasons of those with the right name stay in the list: they say what has to change.
    fn any_branch(&mut self, branches: &'a [Type], writer: &'a Type) -> Result<FirstMismatch, Error> {
        let earlier = self.reasons.len();
        for position in self.candidates(branches, writer)? {
            let branch = &branches[position];
            if self.kinds_match(branch, writer) && self.enter(Segment::Branch(position), branch, writer)?.is_none() {
                self.reasons.truncate(earlier);
                return Ok(None);
            }
        }
        let causes = self.reasons.split_off(earlier);
        let failure = self.report("MISSING_UNION_BRANCH", &|this| {
            format!("has no union branch that can read {}", describe(this.writer, writer))
        });
        self.reasons.extend(causes);
        self.reasons.truncate(MAX_INCOMPATIBILITIES);
        failure
    }

    fn candidates(&mut self, branches: &'a [Type], writer: &Type) -> Result<Vec<usize>, Error> {
        let address = std::ptr::from_ref(branches);
        if !self.unions.contains_key(&address) {
            self.unions.insert(address, self.index(branches)?);
        }
        let index = &self.unions[&address];
        let find = |key| index.get(&key).map_or(&[][..], Vec::as_slice);
        let positions = if let Type::Named(writer) = writer {
            let name = &self.writer.definitions[*writer].name;
            spend_on_name(self.budget, &name.full)?;
            [
                find(BranchKey::SimpleName(name.simple())),
                find(BranchKey::Alias(&name.full)),
            ]
            .concat()
        } else {
            find(BranchKey::Unnamed).to_vec()
        };
        self.budget.spend(2 + positions.len())?;
        Ok(positions)
    }

    fn index(&self, branches: &[Type]) -> Result<BranchIndex<'a>, Error> {
        let mut index = BranchIndex::new();
        for (position, branch) in branches.iter().enumerate() {
            let mut add = |key| {
                if let BranchKey::SimpleName(name) | BranchKey::Alias(name) = key {
                    self.budget.spend(STEPS_PER_ENTRY)?;
                    spend_on_name(self.budget, name)?;
                }
                index.entry(key).or_default().push(position);
                self.budget.spend(1)
            };
            if let Type::Named(named) = branch {
                let definition = &self.reader.definitions[*named];
                add(BranchKey::SimpleName(definition.name.simple()))?;
                for alias in &definition.aliases {
                    add(BranchKey::Alias(&alias.full))?;
                }
            } else {
                add(BranchKey::Unnamed)?;
            }
        }
        Ok(index)
    }

    fn named(&mut self, reader: usize, writer: usize) -> Result<FirstMismatch, Error> {
        let pair = (reader, writer);
        let (reader, writer) = (&self.reader.definitions[reader], &self.writer.definitions[writer]);
        match self.pairs.get(&pair) {
            Some(None) => Ok(None),
            Some(Some(kind)) => self.report(kind, &|_| {
                let read = excerpt(&reader.name.full);
                let written = excerpt(&writer.name.full);
                format!("uses the type '{read}', which cannot read '{written}'")
            }),
            None => {
                self.budget.spend(STEPS_PER_ENTRY)?;
                self.pairs.insert(pair, None);
                let failure = self.names(reader, writer)?.or(self.bodies(&reader.body, &writer.body)?);
                self.pairs.insert(pair, failure);
                Ok(failure)
            }
        }
    }

    /// The namespace does not count in the name, but it does in an alias.
    fn names(&mut self, reader: &Definition, writer: &Definition) -> Result<FirstMismatch, Error> {
        self.budget.spend(reader.aliases.len())?;
        if reader.name.simple() == writer.name.simple()
            || reader.aliases.iter().any(|alias| alias.full == writer.name.full)
        {
            return Ok(None);
        }
        self.report("NAME_MISMATCH", &|_| {
            let read = excerpt(&reader.name.full);
            let written = excerpt(&writer.name.full);
            format!("has the type name '{read}' and no alias for the name '{written}'")
        })
    }

    fn bodies(&mut self, reader: &'a Body, writer: &'a Body) -> Result<FirstMismatch, Error> {
        match (reader, writer) {
            (Body::Record { fields, .. }, Body::Record { fields: written, .. }) => self.fields(fields, written),
            (Body::Enum { symbols, default }, Body::Enum { symbols: written, .. }) => {
                self.symbols(symbols, default.as_deref(), written)
            }
            (Body::Fixed { size }, Body::Fixed { size: written }) if size != written => self
                .report("FIXED_SIZE_MISMATCH", &|_| {
                    format!("has the size {size}, but the size {written}")
                }),
            _ => Ok(None),
        }
    }

    fn fields(&mut self, reader: &'a [Field], writer: &'a [Field]) -> Result<FirstMismatch, Error> {
        let mut failure = None;
        for (position, (field, sources)) in reader.iter().zip(self.sources(reader, writer)?).enumerate() {
            deeper(self.path.len())?;
            self.path.push(Segment::Field(position, &field.name));
            failure = failure.or(match sources {
                [Some(source), None] => self.types(&field.schema, &source.schema)?,
                // Java throws an exception here, and so would a consumer.
                [Some(first), Some(second)] => self.report("NAME_MISMATCH", &|_| {
                    let (first, second) = (excerpt(&first.name), excerpt(&second.name));
                    format!("has aliases that make it match both '{first}' and '{second}'")
                })?,
                [None, _] if field.default.is_some() => None,
                [None, _] => self.report("READER_FIELD_MISSING_DEFAULT_VALUE", &|_| {
                    "has no default value and is missing".into()
                })?,
            });
            self.path.pop();
        }
        Ok(failure)
    }

    /// For each field of the reader, the first two of the writer that have its name or one of its aliases.
    fn sources(&self, reader: &[Field], writer: &'a [Field]) -> Result<Vec<[Option<&'a Field>; 2]>, Error> {
        let mut written = HashMap::with_capacity(writer.len());
        for field in writer {
            spend_on_name(self.budget, &field.name)?;
            written.insert(&field.name, field);
        }
        let sources_of = |field: &Field| {
            let aliases = field.aliases.iter().filter(|&alias| *alias != field.name);
            let names = std::iter::once(&field.name).chain(aliases);
            names.clone().try_for_each(|name| spend_on_name(self.budget, name))?;
            let mut sources = names.filter_map(|name| written.get(name).copied());
            Ok([sources.next(), sources.next()])
        };
        reader.iter().map(sources_of).collect()
    }

    fn symbols(
        &mut self,
        reader: &[Box<str>],
        default: Option<&str>,
        writer: &[Box<str>],
    ) -> Result<FirstMismatch, Error> {
        for symbol in reader.iter().chain(writer).map(|symbol| &**symbol).chain(default) {
            spend_on_name(self.budget, symbol)?;
        }
        let known: HashSet<&str> = reader.iter().map(|symbol| &**symbol).collect();
        let missing: Vec<&str> = writer
            .iter()
            .map(|symbol| &**symbol)
            .filter(|symbol| !known.contains(symbol))
            .collect();
        if missing.is_empty() || default.is_some_and(|default| known.contains(default)) {
            return Ok(None);
        }
        self.report("MISSING_ENUM_SYMBOLS", &|_| {
            let listed = excerpt(&missing[..missing.len().min(MAX_LISTED_SYMBOLS)].join(", "));
            let more = if missing.len() > MAX_LISTED_SYMBOLS {
                ", ..."
            } else {
                ""
            };
            format!("has no default symbol and lacks the enum symbols [{listed}{more}], which are")
        })
    }

    /// `problem` words the middle of the sentence. It only runs if the list has room.
    fn report(&mut self, kind: &'static str, problem: &dyn Fn(&Self) -> String) -> Result<FirstMismatch, Error> {
        if self.reasons.len() < MAX_INCOMPATIBILITIES {
            self.budget.spend(STEPS_PER_REASON)?;
            let place = self.place();
            let problem = problem(self);
            let (reader, writer) = (self.direction.reader(), self.direction.writer());
            let description = format!("{place} in the {reader} schema {problem} in the {writer} schema");
            self.reasons.push(Incompatibility { kind, description });
        }
        Ok(Some(kind))
    }

    /// The innermost field, and the path as a JSON pointer.
    fn place(&self) -> String {
        let mut field = None;
        let mut parts = Vec::new();
        for segment in &self.path {
            parts.push(match segment {
                Segment::Field(position, name) => {
                    field = Some(name);
                    format!("fields/{position}/type")
                }
                Segment::Branch(position) => position.to_string(),
                Segment::Element(key) => key.to_string(),
            });
        }
        let subject = field.map_or("value".into(), |name| format!("field '{}'", excerpt(name)));
        format!("The {subject} at path '/{}'", parts.join("/").trim_end_matches("/type"))
    }
}

fn promotes(from: Primitive, to: Primitive) -> bool {
    use Primitive::{Bytes, Double, Float, Int, Long, String};
    matches!(
        (from, to),
        (Int, Long | Float | Double) | (Long, Float | Double) | (Float, Double) | (String, Bytes) | (Bytes, String)
    )
}

fn describe(model: &Model, schema: &Type) -> String {
    let label = excerpt(model.label(schema));
    match schema {
        Type::Named(index) => format!("{} '{label}'", model.definitions[*index].body.kind()),
        _ => format!("'{label}'"),
    }
}
