//! Scenarios for the rules of the API. `tests/program/registry` has the exchanges recorded from Confluent's server.

mod access;
mod changes;
mod limits;
mod lists;

use super::*;
use crate::model::records::Encoded;
use ottla_client::hosting::RegistryChange;
use ottla_decisions::auth::resource::{Operation, Resource};

/// A registry without a broker.
#[derive(Default)]
struct World {
    state: State,
    /// The topic after compaction.
    compacted: Vec<Encoded>,
    rights: Rights,
    limits: Option<RegistryLimits>,
}

/// Pairs of an operation and a resource's name. `None` allows all.
#[derive(Clone, Default)]
struct Rights(Option<Vec<(Operation, &'static str)>>);

impl Caller for Rights {
    fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.0
            .as_ref()
            .is_none_or(|all| all.contains(&(operation, resource.name())))
    }

    fn would_allow(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.allows(operation, resource)
    }

    fn log_change(&self, _: &RegistryChange, _: bool) {}
}

impl World {
    fn decide(&self, request: &str, body: &Value) -> Result<Outcome> {
        let (method, target) = request.split_once(' ').unwrap();
        let request = Request {
            body: body.to_string().into(),
            ..Request::new(method, target, [127, 0, 0, 1].into())
        };
        let limits = self.limits.unwrap_or(RegistryLimits {
            max_bytes: usize::MAX,
            max_subject_bytes: usize::MAX,
            max_loaded_bytes: usize::MAX,
        });
        RestRequest::new(request, Arc::new(self.rights.clone()), limits).decide(&self.state, &Budget::default())
    }

    #[track_caller]
    fn call(&mut self, request: &str, body: Value) -> Value {
        let outcome = self.decide(request, &body).unwrap();
        for record in outcome.records.iter().map(Record::encode) {
            apply(&mut self.state, &record);
            self.compacted.retain(|(key, _)| *key != record.0);
            self.compacted.extend(Some(record).filter(|(_, value)| value.is_some()));
        }
        serde_json::from_str(&outcome.body).unwrap()
    }

    #[track_caller]
    fn run(&mut self, request: &str) -> Value {
        self.call(request, Value::Null)
    }

    /// Returns the id and the version.
    #[track_caller]
    fn register(&mut self, subject: &str, body: Value) -> [i64; 2] {
        let response = self.call(&format!("POST /subjects/{subject}/versions"), body);
        ["id", "version"].map(|name| response[name].as_i64().unwrap())
    }

    fn refusal(&self, request: &str, body: Value) -> Option<Code> {
        self.decide(request, &body).err().map(|error| error.code)
    }
}

fn apply(state: &mut State, (key, value): &Encoded) {
    state.apply(Record::decode(key, value.as_deref()).unwrap().unwrap(), 0);
}

/// An Avro schema. Those with the same size are compatible.
fn fixed(size: usize, doc: &str) -> Value {
    json!({"schema": json!({"type": "fixed", "name": "F", "doc": doc, "size": size}).to_string()})
}

/// A schema that refers to a result of `fixed`.
fn referrer(subject: &str) -> Value {
    json!({"schema": r#"["null","F"]"#, "references": [{"name": "F", "subject": subject, "version": 1}]})
}

fn with(mut body: Value, name: &str, value: Value) -> Value {
    body[name] = value;
    body
}
