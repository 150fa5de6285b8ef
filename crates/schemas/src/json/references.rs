//! Finds the target of a `$ref` in a schema or its dependencies. An address is only a name: nothing is ever opened.

use super::tree::Json;
use crate::{Budget, Error};
use std::collections::HashMap;

/// Keywords whose value is data. An `$id` in there means nothing.
const DATA: [&str; 4] = ["const", "default", "enum", "examples"];
/// Keywords whose value has the user's names as keys, not keywords.
const MAPS: [&str; 6] = [
    "$defs",
    "definitions",
    "dependencies",
    "dependentSchemas",
    "patternProperties",
    "properties",
];

/// A value, and the resource that its references are relative to.
#[derive(Clone, Copy)]
pub(super) struct Located<'a> {
    pub json: &'a Json,
    resource: usize,
}

/// A document, or a part of one that has its own `$id`.
struct Resource<'a> {
    root: &'a Json,
    address: String,
    /// The resource of the whole document.
    document: usize,
    /// Whether the draft is 2019-09 or later.
    modern: bool,
}

/// An index of all that a reference can name.
pub(super) struct Resolver<'a> {
    /// The first one is the schema itself.
    resources: Vec<Resource<'a>>,
    by_address: HashMap<String, usize>,
    by_root: HashMap<*const Json, usize>,
    anchors: HashMap<(usize, &'a str), &'a Json>,
    budget: &'a Budget,
}

impl<'a> Resolver<'a> {
    pub fn new(schema: &'a Json, dependencies: &'a [(&str, Json)], budget: &'a Budget) -> Result<Self, Error> {
        let mut resolver = Resolver {
            resources: Vec::new(),
            by_address: HashMap::new(),
            by_root: HashMap::new(),
            anchors: HashMap::new(),
            budget,
        };
        resolver.add_document("", schema)?;
        for (name, document) in dependencies {
            let name = split_fragment(name).0;
            let resource = resolver.add_document(name, document)?;
            let absolute = resolver.join(&resolver.resources[0].address, name)?;
            resolver.by_address.entry(absolute).or_insert(resource);
            resolver.by_address.insert(name.into(), resource);
        }
        Ok(resolver)
    }

    pub fn root(&self) -> Located<'a> {
        self.root_of(0)
    }

    pub fn is_in_dependency(&self, value: Located) -> bool {
        self.resources[value.resource].document != 0
    }

    /// Whether keywords beside a `$ref` count. They do not in draft 7, which is assumed if `$schema` is missing.
    pub fn applies_siblings(&self, value: Located) -> bool {
        self.resources[value.resource].modern
    }

    pub fn child(&self, parent: Located, json: &'a Json) -> Located<'a> {
        let resource = *self.by_root.get(&std::ptr::from_ref(json)).unwrap_or(&parent.resource);
        Located { json, resource }
    }

    pub fn resolve(&self, from: Located, reference: &str) -> Result<Option<Located<'a>>, Error> {
        let (address, fragment) = split_fragment(reference);
        let base = &self.resources[from.resource];
        let candidates = if address.is_empty() {
            // Some generators give each definition an `$id`, and still write pointers from the top of the document.
            [Some(&from.resource), Some(&base.document)]
        } else {
            [
                self.by_address.get(&self.join(&base.address, address)?),
                self.by_address.get(address),
            ]
        };
        let decoded = percent_decode(fragment);
        let find = |&resource| self.find(resource, &decoded).or_else(|| self.find(resource, fragment));
        let anything = Located {
            json: &Json::Bool(true),
            resource: 0,
        };
        Ok(candidates
            .into_iter()
            .flatten()
            .find_map(find)
            .or(is_meta_schema(address).then_some(anything)))
    }

    fn find(&self, resource: usize, fragment: &str) -> Option<Located<'a>> {
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return self
                .anchors
                .get(&(resource, fragment))
                .map(|&json| Located { json, resource });
        }
        let mut found = self.root_of(resource);
        for segment in fragment.split('/').skip(1) {
            let json = match found.json {
                Json::Array(items) => items.get(segment.parse::<usize>().ok()?)?,
                other => other.get(&segment.replace("~1", "/").replace("~0", "~"))?,
            };
            found = self.child(found, json);
        }
        Some(found)
    }

    fn root_of(&self, resource: usize) -> Located<'a> {
        Located {
            json: self.resources[resource].root,
            resource,
        }
    }

    fn add_document(&mut self, name: &str, root: &'a Json) -> Result<usize, Error> {
        let address = self.join(name, identifier(root).0)?;
        let document = self.add_resource(root, address, None);
        self.index(root, document)?;
        Ok(document)
    }

    fn add_resource(&mut self, root: &'a Json, address: String, parent: Option<usize>) -> usize {
        let resource = self.resources.len();
        let parent = parent.map(|parent| &self.resources[parent]);
        let document = parent.map_or(resource, |parent| parent.document);
        let modern = match root.get("$schema").and_then(Json::as_str) {
            Some(draft) => draft.contains("/draft/20"),
            None => parent.is_some_and(|parent| parent.modern),
        };
        self.by_address.entry(address.clone()).or_insert(resource);
        self.by_root.insert(root, resource);
        self.resources.push(Resource {
            root,
            address,
            document,
            modern,
        });
        resource
    }

    fn index(&mut self, json: &'a Json, mut resource: usize) -> Result<(), Error> {
        let members = match json {
            Json::Object(object) => &object.members,
            Json::Array(items) => return items.iter().try_for_each(|item| self.index(item, resource)),
            _ => return Ok(()),
        };
        let (address, fragment) = identifier(json);
        if !address.is_empty() && !std::ptr::eq(json, self.resources[resource].root) {
            let address = self.join(&self.resources[resource].address, address)?;
            resource = self.add_resource(json, address, Some(resource));
        }
        if !fragment.is_empty() {
            self.anchors.insert((resource, fragment), json);
        }
        for member in members {
            if let ("$anchor" | "$dynamicAnchor", Json::String(anchor)) = (&*member.name, &member.value) {
                self.anchors.insert((resource, anchor), json);
            } else if MAPS.contains(&&*member.name) {
                for entry in member.value.members() {
                    self.index(&entry.value, resource)?;
                }
            } else if !DATA.contains(&&*member.name) {
                self.index(&member.value, resource)?;
            }
        }
        Ok(())
    }

    /// Resolves a relative address (RFC 3986). The base may be relative too, as names of dependencies often are.
    fn join(&self, base: &str, address: &str) -> Result<String, Error> {
        self.budget.spend((base.len() + address.len()) / 3)?;
        if address.is_empty() {
            return Ok(base.into());
        }
        if address.split('/').next().is_some_and(|first| first.contains(':')) {
            return Ok(address.into());
        }
        if let (true, Some((scheme, _))) = (address.starts_with("//"), base.split_once(':')) {
            return Ok(format!("{scheme}:{address}"));
        }
        let mut segments: Vec<_> = base.split('/').collect();
        // The scheme, the gap between the slashes and the host always stay.
        let fixed = if base.contains("://") { 3 } else { 0 };
        let directory = if address.starts_with('/') {
            0
        } else {
            segments.len() - 1
        };
        segments.truncate(directory.max(fixed));
        segments.retain(|segment| *segment != ".");
        for segment in address.trim_start_matches('/').split('/') {
            match segment {
                "." => {}
                ".." => segments.truncate(segments.len().saturating_sub(1).max(fixed)),
                _ => segments.push(segment),
            }
        }
        Ok(segments.join("/"))
    }
}

/// The address and the fragment of `$id`, which draft 4 calls `id`.
fn identifier(json: &Json) -> (&str, &str) {
    let id = json.get("$id").or_else(|| json.get("id"));
    id.and_then(Json::as_str).map(split_fragment).unwrap_or_default()
}

fn split_fragment(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}

fn is_meta_schema(address: &str) -> bool {
    let path = address
        .strip_prefix("http://json-schema.org/")
        .or(address.strip_prefix("https://json-schema.org/"));
    path.is_some_and(|path| path == "schema" || path.starts_with("draft"))
}

fn percent_decode(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let escape = part
            .split_at_checked(2)
            .and_then(|(hex, rest)| Some((u8::from_str_radix(hex, 16).ok()?, rest)));
        let (byte, rest) = escape.unwrap_or((b'%', part));
        bytes.push(byte);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8_lossy(&bytes).into()
}
