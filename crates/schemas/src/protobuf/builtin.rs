//! The files that a schema can import without a reference. Each is parsed once, when it is first used.

use super::tree::File;
use super::types::Types;
use super::{Allowance, descriptor, text};
use crate::{Budget, Origin};
use protox::prost_reflect::{DescriptorPool, FileDescriptor};
use std::collections::HashMap;
use std::sync::{LazyLock, OnceLock};

/// Files in proto3, each after a line `== PATH`. The files in `google/protobuf` come with `prost_reflect`.
const DECLARATIONS: &str = include_str!("builtin.txt");

enum Content {
    Text(&'static str),
    Descriptor(FileDescriptor),
}

struct Builtin {
    content: Content,
    parsed: OnceLock<Option<File>>,
}

static FILES: LazyLock<HashMap<String, Builtin>> = LazyLock::new(|| {
    let mut files = HashMap::new();
    let mut add = |path: &str, content| {
        files.insert(
            path.to_owned(),
            Builtin {
                content,
                parsed: OnceLock::new(),
            },
        )
    };
    for file in DescriptorPool::global().files() {
        add(file.name(), Content::Descriptor(file.clone()));
    }
    for (path, text) in DECLARATIONS.split("== ").filter_map(|file| file.split_once('\n')) {
        add(path.trim(), Content::Text(text));
    }
    files
});

pub fn file(path: &str) -> Option<File> {
    let builtin = FILES.get(path)?;
    let parse = || {
        // No request pays for this, or its answer would depend on the requests before it.
        let budget = Budget::default();
        let allowance = Allowance::new(Origin::Stored, &budget);
        match &builtin.content {
            Content::Text(text) => text::read(&format!("syntax = \"proto3\"; {text}"), &allowance).ok(),
            Content::Descriptor(file) => descriptor::read(&file.encode_to_vec(), None, &allowance).ok(),
        }
    };
    builtin.parsed.get_or_init(parse).clone()
}

/// The types of `descriptor.proto`, which declare the standard options.
pub fn descriptor_types() -> Option<&'static Types> {
    static TYPES: LazyLock<Option<Types>> = LazyLock::new(|| {
        let files = &mut [file("google/protobuf/descriptor.proto")?];
        Types::link(files, &Allowance::new(Origin::Stored, &Budget::default())).ok()
    });
    TYPES.as_ref()
}
