//! Chooses the ACL that a denied client needs.
//!
//! A client is usually first denied Describe, while it looks for a leader or a coordinator. Granting only that would
//! lead to the next denial, so the command grants what a client of its kind needs. Read and Write include Describe.

use crate::cluster::argument;
use ottla_decisions::auth::resource::{Operation, ResourceType};
use ottla_messages::describe_cluster_response::{ClientEvent, Denial, DescribedClient};

/// Returns the advice, and the words of its command. `client` has the client's entries on all brokers.
pub fn fix(principal: &str, event: &ClientEvent, client: &[&DescribedClient]) -> (&'static str, String) {
    let list_own = format!("acls list {}", argument("--principal", principal));
    let Some((denial, resource)) = event
        .denial
        .as_ref()
        .and_then(|denial| Some((denial, resource_option(denial)?)))
    else {
        return (
            "If the client should have access, add an ACL. To list the ACLs of its user, run:",
            list_own,
        );
    };
    if denial.is_by_deny_rule {
        let advice = "A Deny rule applies. If the client should have access, remove that rule. To find it, run:";
        return (advice, format!("acls list {resource} --resource-pattern-type match"));
    }
    let (advice, operation) = match needed_operation(denial, client) {
        None | Some(Operation::IdempotentWrite) => {
            return (
                "A producer needs Write on the topics that it writes to. To list the ACLs of its user, run:",
                list_own,
            );
        }
        Some(Operation::Describe) if denial.resource_type == ResourceType::Topic.code() => (
            "If the client should have access, run this. For a producer, grant Write instead, and for a consumer Read:",
            Operation::Describe,
        ),
        Some(Operation::Read) => ("If the client should be allowed to consume, run:", Operation::Read),
        Some(Operation::Write) => ("If the client should be allowed to produce, run:", Operation::Write),
        Some(operation) => ("If the client should have access, run:", operation),
    };
    let principal = argument("--allow-principal", principal);
    (
        advice,
        format!("acls add {principal} --operation {operation:?} {resource}"),
    )
}

fn needed_operation(denial: &Denial, client: &[&DescribedClient]) -> Option<Operation> {
    let was_denied = |kind: ResourceType, operation: Option<Operation>| {
        let mut denials = client
            .iter()
            .flat_map(|entry| &entry.events)
            .flat_map(|event| &event.denial);
        denials.any(|other| {
            other.resource_type == kind.code() && operation.is_none_or(|wanted| wanted.code() == other.operation)
        })
    };
    let consumes = client.iter().any(|entry| !entry.groups.is_empty()) || was_denied(ResourceType::Group, None);
    let produces = client
        .iter()
        .any(|entry| entry.producer_ids.count > 0 || !entry.written_topics.is_empty())
        || client.iter().any(|entry| !entry.transactional_ids.is_empty())
        || was_denied(ResourceType::TransactionalId, None)
        || was_denied(ResourceType::Cluster, Some(Operation::IdempotentWrite));
    Some(
        match (
            Operation::from_code(denial.operation)?,
            ResourceType::from_code(denial.resource_type)?,
        ) {
            (Operation::Describe, ResourceType::Group) => Operation::Read,
            (Operation::Describe, ResourceType::TransactionalId) => Operation::Write,
            (Operation::Describe, ResourceType::Topic) if consumes && !produces => Operation::Read,
            (Operation::Describe, ResourceType::Topic) if produces && !consumes => Operation::Write,
            (operation, _) => operation,
        },
    )
}

/// Returns the option of `ottla acls` for the denied resource.
fn resource_option(denial: &Denial) -> Option<String> {
    // The client has chosen the name, and must not trick the operator into granting access to everything.
    let name = Some(denial.resource.trim()).filter(|name| *name != "*" && *name == denial.resource)?;
    match ResourceType::from_code(denial.resource_type)? {
        ResourceType::Cluster => Some("--cluster".to_owned()),
        ResourceType::Topic => Some(argument("--topic", name)),
        ResourceType::Group => Some(argument("--group", name)),
        ResourceType::TransactionalId => Some(argument("--transactional-id", name)),
        ResourceType::Any | ResourceType::DelegationToken | ResourceType::User => None,
    }
}
