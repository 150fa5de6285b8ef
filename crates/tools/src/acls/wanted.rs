//! Reads resources and entries from the command line of `kafka-acls`.

use crate::acls::binding::{Entry, Lists, Pattern};
use crate::acls::executing;
use crate::exit::ToolExit;
use crate::options::{Options, invalid_value};
use ottla_decisions::auth::resource::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
use std::collections::BTreeSet;

/// Matches every host.
const ANY_HOST: &str = "*";
/// Code for operation names that do not exist.
const UNKNOWN: i8 = 0;

/// Checks that the options can be combined, and reports the first mistake.
pub fn check(options: &Options) -> Result<(), ToolExit> {
    let has = |name| options.has(name);
    match (has("bootstrap-server"), has("bootstrap-controller")) {
        (true, true) => {
            return Err(options.usage("Only one of --bootstrap-server or --bootstrap-controller must be specified"));
        }
        (false, false) => {
            return Err(options.usage("One of --bootstrap-server or --bootstrap-controller must be specified"));
        }
        _ => {}
    }
    if ["add", "remove", "list"].into_iter().filter(|name| has(name)).count() != 1 {
        return Err(options.usage("Command must include exactly one action: --list, --add, --remove. "));
    }
    let of_entries = [
        "producer",
        "consumer",
        "allow-host",
        "allow-principal",
        "deny-host",
        "deny-principal",
    ];
    options.exclude("list", &of_entries)?;
    for role in ["producer", "consumer"] {
        options.exclude(role, &["operation", "deny-principal", "deny-host"])?;
    }
    let wrong = if has("principal") && !has("list") {
        "The --principal option is only available if --list is set"
    } else if has("producer") && !has("topic") {
        "With --producer you must specify a --topic"
    } else if has("idempotent") && !has("producer") {
        "The --idempotent option is only available if --producer is set"
    } else if has("consumer") && !consumes(options) {
        "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be \
             specified."
    } else {
        return Ok(());
    };
    Err(options.usage(wrong))
}

/// Whether the resources suit `--consumer`. It needs a topic and a group, and allows a cluster or a transactional id
/// only together with `--producer`.
fn consumes(options: &Options) -> bool {
    let has_others = options.has("cluster") || options.has("transactional-id");
    options.has("topic") && options.has("group") && (options.has("producer") || !has_others)
}

/// Reads `--resource-pattern-type`, in upper or lower case. The default is LITERAL.
pub fn pattern_type(options: &Options) -> Result<PatternType, ToolExit> {
    let Some(text) = options.text("resource-pattern-type")? else {
        return Ok(PatternType::Literal);
    };
    let mut all = PatternType::ALL.iter();
    let found = all.find(|known| known.to_string().eq_ignore_ascii_case(text));
    found.copied().ok_or_else(|| {
        let reason = if text.eq_ignore_ascii_case("unknown") {
            format!("Unknown resource-pattern-type: {text}")
        } else {
            format!("Value [{text}] is not one of [ANY|MATCH|LITERAL|PREFIXED]")
        };
        invalid_value("resource-pattern-type", text, Some(&reason))
    })
}

/// The resources that the command line names. There may be none, because `--list` then shows all.
pub fn patterns(options: &Options) -> Result<BTreeSet<Pattern>, ToolExit> {
    let pattern_type = pattern_type(options)?;
    let named = [
        ("topic", ResourceType::Topic),
        ("group", ResourceType::Group),
        ("transactional-id", ResourceType::TransactionalId),
        ("delegation-token", ResourceType::DelegationToken),
        ("user-principal", ResourceType::User),
    ];
    let named = named.into_iter().flat_map(|(option, kind)| {
        options.texts(option).into_iter().map(move |name| Pattern {
            resource_type: kind.code(),
            // Kafka's tool does not trim transactional ids.
            name: if kind == ResourceType::TransactionalId {
                name.to_owned()
            } else {
                name.trim().to_owned()
            },
            pattern_type: pattern_type.code(),
        })
    });
    let mut patterns: BTreeSet<Pattern> = named.collect();
    // `--idempotent` is a right on the cluster, too. The cluster has only a literal name.
    if pattern_type == PatternType::Literal && (options.has("cluster") || options.has("idempotent")) {
        patterns.insert(cluster());
    }
    Ok(patterns)
}

/// The cluster as a resource. Its name is fixed, and does not depend on the cluster id.
fn cluster() -> Pattern {
    Pattern {
        resource_type: ResourceType::Cluster.code(),
        name: CLUSTER_NAME.to_owned(),
        pattern_type: PatternType::Literal.code(),
    }
}

/// The entries to add or remove. When removing, a resource without entries stands for all of its entries.
pub fn lists(options: &Options) -> Result<Lists, ToolExit> {
    let mut lists = Lists::new();
    if !options.has("producer") && !options.has("consumer") {
        let operations = options.texts("operation");
        let operations: Vec<i8> = match operations[..] {
            [] => vec![Operation::All.code()],
            _ => operations.into_iter().map(|name| operation(name.trim())).collect(),
        };
        let entries = entries(options, &operations).map_err(executing)?;
        let patterns = patterns(options).map_err(executing)?;
        if patterns.is_empty() {
            return Err(options.usage(
                "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or \
                 --delegation-token <Delegation Token ID>",
            ));
        }
        lists.extend(patterns.into_iter().map(|pattern| (pattern, entries.clone())));
    }
    use Operation::*;
    // `--producer` and `--consumer` are shorthands for the operations that such a client needs on each type of
    // resource.
    let producing: &[(ResourceType, &[Operation])] = &[
        (ResourceType::Topic, &[Write, Describe, Create]),
        (ResourceType::TransactionalId, &[Write, Describe]),
    ];
    let consuming: &[(ResourceType, &[Operation])] =
        &[(ResourceType::Topic, &[Read, Describe]), (ResourceType::Group, &[Read])];
    for (_, rights) in [("producer", producing), ("consumer", consuming)]
        .into_iter()
        .filter(|(role, _)| options.has(role))
    {
        for pattern in patterns(options).map_err(executing)? {
            let right = rights.iter().find(|(kind, _)| kind.code() == pattern.resource_type);
            if let Some((_, operations)) = right {
                let entries = entries(options, &codes(operations)).map_err(executing)?;
                lists.entry(pattern).or_default().extend(entries);
            }
        }
    }
    if options.has("idempotent") {
        let entries = entries(options, &codes(&[IdempotentWrite])).map_err(executing)?;
        lists.insert(cluster(), entries);
    }
    check_operations(options, &lists)?;
    Ok(lists)
}

fn codes(operations: &[Operation]) -> Vec<i8> {
    operations.iter().map(|operation| operation.code()).collect()
}

/// Returns the code of an operation such as `DescribeConfigs`, whatever its upper and lower case.
fn operation(name: &str) -> i8 {
    let mut all = Operation::ALL.iter();
    let found = all.find(|known| known.to_string().replace('_', "").eq_ignore_ascii_case(name));
    found.map_or(UNKNOWN, |found| found.code())
}

/// Returns an entry for each combination of principal, host and operation, both for ALLOW and for DENY.
fn entries(options: &Options, operations: &[i8]) -> Result<BTreeSet<Entry>, ToolExit> {
    let mut entries = BTreeSet::new();
    let sides = [
        ("allow-principal", "allow-host", Permission::Allow),
        ("deny-principal", "deny-host", Permission::Deny),
    ];
    for (principal, host, permission) in sides {
        let principals = options.principals(principal)?;
        let hosts = options.texts(host);
        let hosts = if hosts.is_empty() { vec![ANY_HOST] } else { hosts };
        for principal in principals {
            for &operation in operations {
                if operation == Operation::Any.code() {
                    return Err(ToolExit::failed("operation must not be ANY"));
                }
                entries.extend(hosts.iter().map(|host| Entry {
                    principal: principal.clone(),
                    host: host.trim().to_owned(),
                    operation,
                    permission: permission.code(),
                }));
            }
        }
    }
    Ok(entries)
}

/// Refuses operations that do not exist for the type of their resource, such as WRITE on a group.
fn check_operations(options: &Options, lists: &Lists) -> Result<(), ToolExit> {
    for (pattern, entries) in lists {
        let Some(kind) = ResourceType::from_code(pattern.resource_type) else {
            continue;
        };
        let mut valid = codes(kind.operations());
        valid.push(Operation::All.code());
        if entries.iter().any(|entry| !valid.contains(&entry.operation)) {
            let valid = valid.into_iter().filter_map(Operation::from_code);
            let valid: Vec<String> = valid.map(|operation| operation.to_string()).collect();
            let valid = valid.join(", ");
            return Err(options.usage(format_args!("ResourceType {kind} only supports operations [{valid}]")));
        }
    }
    Ok(())
}
