//! The metadata and the rules that may come with a schema. Confluent calls them a data contract. The registry only
//! stores and merges them; clients execute the rules.

use crate::error::Result;
use crate::model::fields::{Fields, Object, PackedObject, present};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
/// A property that always has the number of its version.
const VERSION_PROPERTY: &str = "confluent:version";

/// Both parts are in a canonical form, so equal contracts have equal texts. An empty part differs from a missing one:
/// only a missing one is inherited.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contract {
    pub metadata: Option<PackedObject>,
    pub rules: Option<PackedObject>,
}

impl Contract {
    /// Reads the fields with these names.
    pub fn read(object: &Object, metadata: &str, rules: &str) -> Result<Contract> {
        Ok(Contract {
            metadata: merge_metadata(object.object(metadata)?.as_slice())?,
            rules: merge_rules(object.object(rules)?.as_slice())?,
        })
    }

    pub fn or(&self, previous: &Contract) -> Contract {
        Contract {
            metadata: self.metadata.clone().or_else(|| previous.metadata.clone()),
            rules: self.rules.clone().or_else(|| previous.rules.clone()),
        }
    }

    /// Later layers win.
    pub fn merge(layers: [&Contract; 3]) -> Result<Contract> {
        let metadata = layers.map(|layer| layer.metadata.as_ref().map(PackedObject::unpack));
        let rules = layers.map(|layer| layer.rules.as_ref().map(PackedObject::unpack));
        Ok(Contract {
            metadata: merge_metadata(&Vec::from_iter(metadata.iter().flatten()))?,
            rules: merge_rules(&Vec::from_iter(rules.iter().flatten()))?,
        })
    }

    /// The same with this number in `confluent:version`, if it has that property.
    pub fn for_version(&self, number: i32) -> Contract {
        let renumber = |packed: &PackedObject| {
            let mut metadata = packed.unpack();
            if let Some(value) = metadata
                .get_mut("properties")
                .and_then(|all| all.get_mut(VERSION_PROPERTY))
            {
                *value = number.to_string().into();
            }
            PackedObject::of(metadata)
        };
        Contract {
            metadata: self.metadata.as_ref().map(renumber),
            rules: self.rules.clone(),
        }
    }

    pub fn property(&self, name: &str) -> Option<String> {
        let metadata = self.metadata.as_ref()?.unpack();
        Some(metadata.get("properties")?.get(name)?.as_str()?.to_owned())
    }

    pub fn size(&self) -> usize {
        self.metadata
            .iter()
            .chain(&self.rules)
            .map(|part| part.text().len())
            .sum()
    }

    /// The contract's input to a GUID. For properties, this gives the same GUIDs as Confluent's server. How that hashes
    /// tags and rules is not known.
    pub fn hashed_bytes(&self) -> Vec<u8> {
        fn add(value: &Value, bytes: &mut Vec<u8>) {
            match value {
                Value::String(text) => bytes.extend(text.as_bytes()),
                Value::Array(items) => items.iter().for_each(|item| add(item, bytes)),
                Value::Object(fields) => fields.iter().for_each(|(name, value)| {
                    bytes.extend(name.as_bytes());
                    add(value, bytes);
                }),
                _ => {}
            }
        }
        let mut bytes = Vec::new();
        if let Some(metadata) = &self.metadata {
            bytes.push(1);
            metadata.unpack().values().for_each(|value| add(value, &mut bytes));
        }
        // No text has this byte, so metadata cannot imitate rules.
        bytes.extend(
            self.rules
                .iter()
                .flat_map(|rules| [0xff].into_iter().chain(rules.text().bytes())),
        );
        bytes
    }
}

fn merge_metadata(layers: &[&Object]) -> Result<Option<PackedObject>> {
    let mut tags = BTreeMap::new();
    let mut properties = BTreeMap::new();
    let mut sensitive = BTreeSet::new();
    for layer in layers {
        if let Some(given) = layer.object("tags")? {
            for path in given.keys() {
                tags.insert(path.clone(), Value::from_iter(texts(given, path)?));
            }
        }
        for (name, value) in layer.object("properties")?.into_iter().flatten() {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            properties.insert(name.clone(), Value::from(text));
        }
        sensitive.extend(texts(layer, "sensitive")?);
    }
    let object = |map: BTreeMap<String, Value>| (!map.is_empty()).then(|| Object::from_iter(map)).into();
    let merged = present(vec![
        ("tags", object(tags)),
        ("properties", object(properties)),
        (
            "sensitive",
            (!sensitive.is_empty()).then(|| Value::from_iter(sensitive)).into(),
        ),
    ]);
    Ok((!layers.is_empty()).then(|| PackedObject::of(merged)))
}

fn texts<'a>(object: &'a Object, name: &str) -> Result<BTreeSet<&'a str>> {
    let texts = object.typed(name, "a list of strings", |list| {
        list.as_array()?.iter().map(Value::as_str).collect()
    });
    texts.map(Option::unwrap_or_default)
}

/// A rule replaces those of earlier layers that have its name.
fn merge_rules(layers: &[&Object]) -> Result<Option<PackedObject>> {
    let mut merged = Object::new();
    for list in RULE_LISTS {
        let mut rules: Vec<&Object> = Vec::new();
        for layer in layers {
            let added = layer.objects(list)?;
            let names = added
                .iter()
                .map(|rule| rule.text("name"))
                .collect::<Result<BTreeSet<_>>>()?;
            rules.retain(|rule| !rule.text("name").is_ok_and(|name| names.contains(&name)));
            rules.extend(added);
        }
        if !rules.is_empty() {
            merged.insert(list.into(), rules.into_iter().map(canonical_rule).collect());
        }
    }
    for layer in layers {
        merged.extend(present(vec![("enableAt", layer.text("enableAt")?.into())]));
    }
    Ok((!layers.is_empty()).then(|| PackedObject::of(merged)))
}

/// Clients differ in the order of fields, and in whether they write defaults.
fn canonical_rule(rule: &Object) -> Value {
    let mut rule = rule.clone();
    rule.retain(|_, value| !value.is_null());
    rule.entry("disabled").or_insert(false.into());
    let mut rule = Value::Object(rule);
    rule.sort_all_objects();
    rule
}
