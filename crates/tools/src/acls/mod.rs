//! `kafka-acls`: lists, adds and removes access control lists.
//!
//! `wanted.rs` turns the options into resources and entries, `binding.rs` prints them, and this file sends the
//! requests.

mod binding;
mod wanted;

use crate::acls::binding::{Entry, Lists, Pattern, lines};
use crate::exit::ToolExit;
use crate::options::Options;
use crate::usage::Effect::Destructive;
use crate::usage::{CONNECTION, HELP, Usage, VERSION, actions, option, section};
use crate::{Bootstrap, admin_at, java_exceptions, java_order, print_line, style};
use ottla_client::client::failure::ClientError;
use ottla_client::client::{Client, requests};
use ottla_decisions::auth::resource::{Operation, PatternType, Permission};
use ottla_messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use std::collections::BTreeSet;
use std::io;
use std::io::IsTerminal;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla acls",
    about: "List, add and remove ACLs",
    sections: &[
        actions(&[
            option("--list", "Print the ACLs of the given resources, or all ACLs"),
            option("--add", "Add ACLs to the given resources"),
            option("--remove", "Remove ACLs from the given resources; without a principal, remove all their ACLs")
                .effect(Destructive),
        ]),
        section("Resources", &[
            option("--topic <NAME>", "A topic, or '*' for all; can be repeated"),
            option("--group <ID>", "A group, or '*' for all; can be repeated"),
            option("--transactional-id <ID>", "A transactional id, or '*' for all; can be repeated"),
            option("--delegation-token <ID>", "A delegation token, or '*' for all; can be repeated"),
            option("--user-principal <NAME>",
                "A user, for permissions on that user's delegation tokens; can be repeated"),
            option("--cluster", "The cluster itself"),
            option("--resource-pattern-type <TYPE>",
                "literal (the default) or prefixed. --list and --remove also accept any (both types) and match (all \
                 ACLs that apply to the name)"),
        ]),
        section("Rights", &[
            option("--allow-principal <TYPE:NAME>", "The principal to allow, such as User:alice; can be repeated"),
            option("--allow-host <IP>", "The host to allow access from; can be repeated [default: *]"),
            option("--deny-principal <TYPE:NAME>",
                "The principal to deny, even if another ACL allows it; can be repeated"),
            option("--deny-host <IP>", "The host to deny access from; can be repeated [default: *]"),
            option("--operation <NAME>",
                "Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, \
                 IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit or All (the default); can be repeated"),
            option("--producer",
                "Short for Write and Describe on --topic and --transactional-id, and Create on --topic"),
            option("--consumer", "Short for Read and Describe on --topic, and Read on --group"),
            option("--idempotent", "With --producer, also IdempotentWrite on the cluster"),
        ]),
        CONNECTION,
        section("Options", &[
            option("--principal [TYPE:NAME]", "With --list, only the ACLs of this principal; can be repeated"),
            option("--force", "Remove without asking for confirmation. Required if there is no terminal"),
            option("--command-config [FILE]", "Client properties file, for example with TLS and SASL settings"),
            HELP,
            VERSION,
        ]),
    ],
    examples: &[
        ("Let alice write to a topic", "ottla acls add --allow-principal User:alice --producer --topic orders"),
        ("Let bob read it in the group shop",
         "ottla acls add --allow-principal User:bob --consumer --topic orders --group shop"),
        ("Show all ACLs that apply to it", "ottla acls list --topic orders --resource-pattern-type match"),
    ],
    ..Usage::EMPTY
};

/// The error that Kafka's tool prints if there is no terminal to ask for confirmation: the message of a
/// `NullPointerException`.
const NOBODY_THERE: &str =
    "Cannot invoke \"java.io.Console.readLine()\" because the return value of \"java.lang.System.console()\" is null";

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse_or_explain(&USAGE, &arguments)?;
    options.help_or_version()?;
    wanted::check(&options)?;
    let mut client = open(&options).await.map_err(executing)?;
    if options.has("add") {
        add(&mut client, &options).await
    } else if options.has("remove") {
        remove(&mut client, &options).await
    } else {
        list(&mut client, &options).await
    }
}

async fn open(options: &Options) -> Result<Client, ToolExit> {
    let config = options.text("command-config")?;
    if config.is_none() && options.has("command-config") {
        print_line("Did not load any properties since the property file is not specified");
    }
    match options.text("bootstrap-server")? {
        Some(brokers) => admin_at(&Bootstrap::Brokers(brokers), config).await,
        None => {
            let controllers = options.text("bootstrap-controller")?.unwrap_or_default();
            admin_at(&Bootstrap::Controllers(controllers), config).await
        }
    }
}

/// Adds the prefix with which Kafka's tool reports errors. It prints them to standard output, like its results.
fn executing(wrong: ToolExit) -> ToolExit {
    ToolExit::failed_openly(style::decoration("Error while executing ACL command: ").to_owned() + &wrong.into_text())
}

fn refused(failure: ClientError) -> ToolExit {
    executing(ToolExit::failed(java_exceptions::exception(&failure)))
}

/// Creates the entries, one resource at a time. Entries that already exist are reported and not sent again.
async fn add(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let pattern_type = wanted::pattern_type(options).map_err(executing)?;
    if matches!(pattern_type, PatternType::Any | PatternType::Match) {
        return Err(options.usage(format_args!(
            "A '--resource-pattern-type' value of '{pattern_type}' is not valid when adding acls."
        )));
    }
    let lists = wanted::lists(options)?;
    if lists.values().any(BTreeSet::is_empty) {
        return Err(
            options.usage("You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.")
        );
    }
    for (pattern, entries) in &lists {
        let there = describe(client, Some(pattern)).await.map_err(refused)?;
        let there = there.get(pattern);
        let (known, new): (BTreeSet<&Entry>, BTreeSet<&Entry>) = entries
            .iter()
            .partition(|entry| there.is_some_and(|there| there.contains(entry)));
        for entry in known {
            print_line(format_args!("Acl (pattern={pattern}, entry={entry}) already exists."));
        }
        if !new.is_empty() {
            let new = new.into_iter().cloned().collect();
            print_line(format_args!(
                "Adding ACLs for resource `{pattern}`: \n {}\n",
                lines(&new)
            ));
            create(client, pattern, &new).await.map_err(refused)?;
        }
    }
    Ok(())
}

async fn create(client: &mut Client, pattern: &Pattern, entries: &BTreeSet<Entry>) -> Result<(), ClientError> {
    let creations = entries.iter().map(|entry| AclCreation {
        resource_type: pattern.resource_type,
        resource_name: pattern.name.as_str().into(),
        resource_pattern_type: pattern.pattern_type,
        principal: entry.principal.as_str().into(),
        host: entry.host.as_str().into(),
        operation: entry.operation,
        permission_type: entry.permission,
    });
    let request = CreateAclsRequest {
        creations: creations.collect(),
    };
    client.admin_checked(&request).await.map(drop)
}

/// Deletes the entries, one resource at a time. The user must confirm each resource unless `--force` is given. A
/// refusal skips only that resource.
async fn remove(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    for (pattern, entries) in wanted::lists(options)? {
        let question = if entries.is_empty() {
            format!("Are you sure you want to delete all ACLs for resource filter `{pattern}`? (y/n)")
        } else {
            format!(
                "Are you sure you want to remove ACLs: \n {}\n from resource filter `{pattern}`? (y/n)",
                lines(&entries)
            )
        };
        if options.has("force") || confirms(&question)? {
            delete(client, &pattern, &entries).await.map_err(refused)?;
        }
    }
    Ok(())
}

/// Asks the user, and returns whether the answer is `y`. Fails without a terminal, as Kafka's tool does, so scripts
/// need `--force`.
fn confirms(question: &str) -> Result<bool, ToolExit> {
    let has_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
    if !has_terminal && !style::is_kafka() {
        let message = "Cannot ask for confirmation without a terminal.";
        return Err(ToolExit::failed(style::with_hint(
            message,
            "to remove the ACLs without asking, add --force",
        )));
    }
    print_line(question);
    if !has_terminal {
        return Err(executing(ToolExit::failed(NOBODY_THERE)));
    }
    let mut answer = String::new();
    let read = io::stdin().read_line(&mut answer);
    read.map_err(|error| executing(ToolExit::failed(error.to_string())))?;
    Ok(answer.trim_end_matches(['\r', '\n']).eq_ignore_ascii_case("y"))
}

/// Deletes these entries from the resources that match the pattern. Without entries, deletes all of their entries.
async fn delete(client: &mut Client, pattern: &Pattern, entries: &BTreeSet<Entry>) -> Result<(), ClientError> {
    let all = DeleteAclsFilter {
        resource_type_filter: pattern.resource_type,
        resource_name_filter: Some(pattern.name.as_str().into()),
        pattern_type_filter: pattern.pattern_type,
        principal_filter: None,
        host_filter: None,
        operation: Operation::Any.code(),
        permission_type: Permission::Any.code(),
    };
    let filters = entries.iter().map(|entry| DeleteAclsFilter {
        principal_filter: Some(entry.principal.as_str().into()),
        host_filter: Some(entry.host.as_str().into()),
        operation: entry.operation,
        permission_type: entry.permission,
        ..all.clone()
    });
    let filters: Vec<DeleteAclsFilter> = filters.collect();
    let request = DeleteAclsRequest {
        filters: if filters.is_empty() { vec![all] } else { filters },
    };
    client.admin_checked(&request).await.map(drop)
}

/// Prints the entries of the named resources, or of all. With `--principal`, prints a separate list for each principal.
async fn list(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let patterns = wanted::patterns(options).map_err(executing)?;
    let mut principals = options.principals("principal").map_err(executing)?;
    principals.sort();
    principals.dedup();
    let mut lists = Lists::new();
    if patterns.is_empty() {
        lists = describe(client, None).await.map_err(refused)?;
    }
    for pattern in &patterns {
        for (found, entries) in describe(client, Some(pattern)).await.map_err(refused)? {
            lists.entry(found).or_default().extend(entries);
        }
    }
    if principals.is_empty() {
        show(&lists);
    }
    java_order::sort_principals(&mut principals);
    for principal in principals {
        print_line(format_args!("ACLs for principal `{principal}`"));
        let own = lists.iter().filter_map(|(pattern, entries)| {
            let own = entries.iter().filter(|entry| entry.principal == principal);
            let own: BTreeSet<Entry> = own.cloned().collect();
            (!own.is_empty()).then(|| (pattern.clone(), own))
        });
        show(&own.collect());
    }
    Ok(())
}

fn show(lists: &Lists) {
    for (pattern, entries) in lists {
        print_line(format_args!(
            "Current ACLs for resource `{pattern}`:\n{}\n",
            lines(entries)
        ));
    }
}

/// Fetches the entries for the given resources, or for all.
async fn describe(client: &mut Client, pattern: Option<&Pattern>) -> Result<Lists, ClientError> {
    let mut request = requests::describe_all_acls();
    if let Some(pattern) = pattern {
        request.resource_type_filter = pattern.resource_type;
        request.resource_name_filter = Some(pattern.name.as_str().into());
        request.pattern_type_filter = pattern.pattern_type;
    }
    let answer = client.admin_checked(&request).await?;
    let mut lists = Lists::new();
    for resource in answer.resources {
        let pattern = Pattern {
            resource_type: resource.resource_type,
            name: resource.resource_name.into(),
            pattern_type: resource.pattern_type,
        };
        let entries = resource.acls.into_iter().map(|acl| Entry {
            principal: acl.principal.into(),
            host: acl.host.into(),
            operation: acl.operation,
            permission: acl.permission_type,
        });
        lists.entry(pattern).or_default().extend(entries);
    }
    Ok(lists)
}
