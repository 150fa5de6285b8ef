//! Checks which module may import which others.
//!
//! Cargo separates the crates. This test does the same for the top-level modules of all crates: it reads
//! paths like `crate::…` and `ottla_disk::…`. A new import between modules needs a line in this file, and a
//! reason in the commit message.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Crates that do no I/O. Every module may import them.
const PURE: [&str; 5] = ["messages", "types", "text", "records", "config"];
/// The other crates that every module may import.
const OPEN: [&str; 4] = ["system", "tls", "http", "security"];

const ALLOWED: &[(&str, &[&str])] = &[
    ("net", &["api", "logging", "services", "session"]),
    (
        "api",
        &[
            "telemetry",
            "share",
            "share_fetch",
            "auth",
            "broker_pool",
            "controller",
            "coordinator",
            "events",
            "group",
            "logging",
            "api_common",
            "metadata",
            "quorum",
            "quota",
            "replication",
            "services",
            "session",
            "transaction",
        ],
    ),
    (
        "api_common",
        &[
            "group",
            "share",
            "share_fetch",
            "auth",
            "controller",
            "metadata",
            "quorum",
            "replication",
            "services",
            "session",
            "transaction",
        ],
    ),
    (
        "session",
        &[
            "auth",
            "controller",
            "events",
            "group",
            "logging",
            "metadata",
            "quorum",
            "quota",
        ],
    ),
    (
        "services",
        &[
            "broker_pool",
            "logging",
            "reset_memory",
            "telemetry",
            "share_fetch",
            "auth",
            "controller",
            "coordinator",
            "group",
            "metadata",
            "quorum",
            "replication",
            "session",
            "raft",
        ],
    ),
    (
        "quorum",
        &["controller", "events", "raft", "metadata", "log", "logging", "peers"],
    ),
    (
        "events",
        &["auth", "controller", "group", "logging", "metadata", "transaction"],
    ),
    (
        "coordinator",
        &[
            "broker_pool",
            "events",
            "machine",
            "share",
            "group",
            "transaction",
            "metadata",
            "replication",
            "log",
            "quorum",
        ],
    ),
    (
        "background",
        &[
            "controller",
            "events",
            "metadata",
            "peers",
            "replication",
            "log",
            "quorum",
        ],
    ),
    ("broker_pool", &["client", "metadata", "peers", "quorum", "replication"]),
    ("peers", &["auth", "metadata"]),
    ("fetcher", &["metadata", "peers", "replication"]),
    ("replication", &["auth", "log", "metadata", "reset_memory", "tier"]),
    (
        "tiering",
        &[
            "broker_pool",
            "client",
            "log",
            "metadata",
            "quorum",
            "replication",
            "services",
            "storage",
            "tier",
        ],
    ),
    ("tier", &["log", "storage"]),
    ("hosting", &["auth", "metadata"]),
    ("registry", &["auth", "client", "hosting", "schemas"]),
    (
        "registry_host",
        &[
            "api",
            "auth",
            "broker_pool",
            "controller",
            "events",
            "hosting",
            "logging",
            "services",
            "session",
        ],
    ),
    ("schemas", &[]),
    ("log", &["storage"]),
    ("controller", &["auth", "metadata"]),
    ("group", &["machine", "share", "metadata", "command_context"]),
    ("transaction", &["machine", "metadata", "command_context"]),
    ("command_context", &["machine", "metadata"]),
    ("share", &["machine", "metadata"]),
    (
        "share_fetch",
        &[
            "auth",
            "broker_pool",
            "client",
            "coordinator",
            "group",
            "log",
            "metadata",
            "quorum",
            "replication",
            "share",
            "tier",
        ],
    ),
    ("auth", &["metadata"]),
    ("quota", &["metadata"]),
    ("metadata", &["machine"]),
    ("telemetry", &[]),
    ("reset_memory", &[]),
    ("raft", &[]),
    ("storage", &[]),
    ("machine", &[]),
    ("format", &["auth", "metadata", "raft", "storage"]),
    ("error", &[]),
    ("test_defaults", &[]),
    ("builder", &["broker", "client", "error", "logging"]),
    ("faults", &["broker", "error", "metadata"]),
    (
        "nodes",
        &[
            "broker",
            "builder",
            "error",
            "faults",
            "format",
            "logging",
            "metadata",
            "page",
            "registry",
            "reset_memory",
            "test_defaults",
        ],
    ),
    (
        "controls",
        &[
            "broker",
            "client",
            "coordinator",
            "error",
            "faults",
            "metadata",
            "nodes",
        ],
    ),
    ("supervisor", &["builder", "controls", "error", "nodes"]),
    ("mode", &["error"]),
    ("cluster", &["builder", "error", "mode", "nodes", "supervisor"]),
    ("typed_controls", &["cluster", "error", "mode"]),
    ("first_steps", &["images", "tools"]),
    ("run", &["broker", "first_steps", "images", "logging", "storage"]),
    ("local_cluster", &["first_steps", "logging", "run", "storage"]),
    (
        "monitoring",
        &[
            "api",
            "auth",
            "broker_pool",
            "client",
            "coordinator",
            "group",
            "hosting",
            "log",
            "logging",
            "metadata",
            "registry_host",
            "replication",
            "services",
            "session",
            "raft",
            "share",
            "telemetry",
        ],
    ),
    ("client", &["auth", "peers"]),
    (
        "tools",
        &[
            "auth",
            "balance",
            "client",
            "controller",
            "doctor",
            "format",
            "group",
            "hosting",
            "metadata",
            "mirror",
            "peers",
            "raft",
            "registry",
            "search",
            "storage",
            "tier",
            "transaction",
        ],
    ),
    ("images", &["broker", "client", "format", "tools"]),
    ("doctor", &["auth", "client", "group", "search"]),
    ("page", &["auth", "client", "doctor", "hosting", "search", "share"]),
    ("search", &["client", "hosting"]),
    ("mirror", &["client"]),
    (
        "cli",
        &["broker", "images", "format", "local_cluster", "run", "tier", "tools"],
    ),
];

/// Modules that build and start a node, so they may import everything.
const EVERYWHERE: &[&str] = &["broker", "lib", "main"];

#[test]
fn modules_import_only_allowed_modules() {
    let allowed: BTreeMap<&str, &[&str]> = ALLOWED.iter().copied().collect();
    let mut wrong = Vec::new();
    for file in sources() {
        let module = module_of(&file);
        if [EVERYWHERE, &PURE, &OPEN].concat().contains(&module.as_str()) {
            continue;
        }
        for (number, used) in uses(&file) {
            let is_allowed = allowed
                .get(module.as_str())
                .is_some_and(|allowed| allowed.contains(&used.as_str()));
            if used != module && !is_allowed {
                wrong.push(format!("{}:{number}: {module} may not import {used}", file.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn no_allowed_import_is_unused() {
    let mut used: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for file in sources() {
        let uses = uses(&file).into_iter().map(|(_, module)| module);
        used.entry(module_of(&file)).or_default().extend(uses);
    }
    let imports = ALLOWED
        .iter()
        .flat_map(|(module, allowed)| allowed.iter().map(move |import| (*module, *import)));
    let unused = Vec::from_iter(imports.filter(|(module, import)| !used[*module].contains(*import)));
    assert_eq!(unused, []);
}

#[test]
fn allowed_imports_form_no_circle() {
    let mut left: BTreeMap<&str, &[&str]> = ALLOWED.iter().copied().collect();
    while !left.is_empty() {
        let before = left.clone();
        left.retain(|_, allowed| allowed.iter().any(|import| before.contains_key(import)));
        assert!(left.len() < before.len(), "a circle among {:?}", left.keys());
    }
}

/// Operating system calls that only `system/` may make, because the simulation replaces them there.
const OF_THE_MACHINE: &[&str] = &[
    "thread::spawn",
    "thread::sleep",
    "thread::scope",
    "thread::Builder",
    "std::time::Instant",
    "SystemTime::now",
    "std::process::exit",
    "tokio::spawn",
    "tokio::runtime::Handle",
    "tokio::task::spawn",
    "tokio::task::JoinSet",
    "tokio::net::Tcp",
    "tokio::time::Instant",
    "getrandom",
    ".sync_all()",
    ".sync_data()",
];

#[test]
fn threads_clocks_and_sockets_are_used_only_in_the_system_module() {
    for file in sources() {
        if module_of(&file) == "system" {
            continue;
        }
        let text = fs::read_to_string(&file).unwrap();
        // Unit tests are at the end of a file or in a file of their own.
        let program = text.split("#[cfg(test)]\nmod ").next().unwrap_or_default();
        let is_test =
            file.iter().any(|part| part == "tests") || file.ends_with("tests.rs") || file.ends_with("testing.rs");
        for name in OF_THE_MACHINE {
            let asks = !is_test && program.contains(name);
            assert!(!asks, "{}: {name} is for `system/` alone", file.display());
        }
    }
}

/// The modules that decide do no I/O, so that they can be simulated and tested with a fake clock.
#[test]
fn decision_modules_do_no_io() {
    for file in sources() {
        let is_decision = [
            "crates/decisions",
            "crates/schemas",
            "node/src/replication/machine",
            "registry/src/model",
            "registry/src/rest",
        ]
        .iter()
        .any(|name| file.ancestors().any(|folder| folder.ends_with(name)))
            || PURE.contains(&module_of(&file).as_str())
            || ["catalog", "layout", "records", "remote_log", "retention"]
                .iter()
                .any(|name| file.ends_with(format!("tier/src/{name}.rs")));
        let text = fs::read_to_string(&file).unwrap();
        for name in ["tokio::", "std::fs"] {
            let asks = is_decision && text.contains(name) && !file.ends_with("machine/tests.rs");
            assert!(!asks, "{}: {name} does not belong into a decision", file.display());
        }
    }
}

#[test]
fn decisions_depend_on_no_crate_that_does_io() {
    for name in PURE.iter().chain(&["balance", "decisions"]) {
        for dependency in manifest(name).lines().filter_map(|line| line.split(['.', ' ']).next()) {
            let does_io = match dependency.strip_prefix("ottla-") {
                Some(own) => !PURE.contains(&own),
                None => ["getrandom", "libc", "rustix", "tokio"].contains(&dependency),
            };
            assert!(!does_io, "{name} depends on {dependency}");
        }
    }
}

/// `crates/embedded` puts a node and its add-ons together. So they are compiled side by side, and once.
#[test]
fn the_node_and_its_add_ons_do_not_depend_on_each_other() {
    for add_on in ["doctor", "mirror", "page", "registry", "search", "tools"] {
        for (name, other) in [("node", add_on), (add_on, "node")] {
            let depends = manifest(name).contains(&format!("ottla-{other}"));
            assert!(!depends, "{name} depends on {other}");
        }
    }
}

fn manifest(name: &str) -> String {
    fs::read_to_string(format!("{}/crates/{name}/Cargo.toml", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
fn imports_of_different_modules_are_not_grouped() {
    for file in sources() {
        for line in fs::read_to_string(&file).unwrap().lines() {
            let groups = |name: &&str| line.contains(&format!("{name}::{{")) && undivided(name, &file).is_none();
            let is_grouped = line.starts_with("use ") && CRATES.iter().any(groups);
            assert!(!is_grouped, "{}: one module a line: {line}", file.display());
        }
    }
}

/// Crates whose modules are checked.
const CRATES: &[&str] = &[
    "crate",
    "ottla_decisions",
    "ottla_disk",
    "ottla_doctor",
    "ottla_format",
    "ottla_client",
    "ottla_mirror",
    "ottla_node",
    "ottla_tier",
    "ottla_balance",
    "ottla_registry",
    "ottla_schemas",
    "ottla_search",
    "ottla_page",
    "ottla_tools",
    "ottla_images",
];

/// Crates that count as one module each.
const UNDIVIDED: &[&str] = &[
    "balance", "doctor", "format", "tier", "registry", "schemas", "search", "mirror", "page", "tools", "images",
];

/// All source files of the program and its crates.
fn sources() -> Vec<PathBuf> {
    let top = Path::new(env!("CARGO_MANIFEST_DIR"));
    let crates = fs::read_dir(top.join("crates")).unwrap();
    let crates = crates.map(|entry| entry.unwrap().path().join("src"));
    let crates = crates.filter(|source| !source.ends_with("messages/src"));
    crates.chain([top.join("src")]).flat_map(files_in).collect()
}

fn files_in(folder: PathBuf) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files_in(path));
        } else if path.extension().is_some_and(|kind| kind == "rs") {
            found.push(path);
        }
    }
    found
}

/// The top-level module that a file belongs to.
fn module_of(file: &Path) -> String {
    let inside = file.strip_prefix(env!("CARGO_MANIFEST_DIR")).unwrap();
    if let Some(name) = UNDIVIDED
        .iter()
        .chain(&PURE)
        .chain(&OPEN)
        .find(|name| inside.starts_with(format!("crates/{name}")))
    {
        return (*name).into();
    }
    let names = inside.iter().map(|part| part.to_str().unwrap());
    let mut names = names.skip_while(|name| *name != "src").skip(1);
    names.next().unwrap().trim_end_matches(".rs").into()
}

/// The module that this name of a crate stands for in this file, if that crate is only one.
fn undivided(name: &str, file: &Path) -> Option<String> {
    let module = name
        .strip_prefix("ottla_")
        .map_or_else(|| module_of(file), str::to_owned);
    [UNDIVIDED, &PURE, &OPEN]
        .concat()
        .contains(&module.as_str())
        .then_some(module)
}

/// Finds the modules that a file imports, with line numbers. Comments are ignored.
fn uses(file: &Path) -> Vec<(usize, String)> {
    let text = fs::read_to_string(file).unwrap();
    let mut found = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let code = line.split("//").next().unwrap_or_default();
        for name in CRATES {
            for (at, _) in code.match_indices(&format!("{name}::")) {
                if code[..at].ends_with(|before: char| before.is_alphanumeric() || before == '_' || before == '$') {
                    continue;
                }
                let module: String = code[at + name.len() + 2..]
                    .chars()
                    .take_while(|letter| letter.is_alphanumeric() || *letter == '_')
                    .collect();
                found.push((number + 1, undivided(name, file).unwrap_or(module)));
            }
        }
    }
    found
}
