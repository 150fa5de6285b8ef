//! The ACLs of the cluster.

use crate::Answer;
use crate::cluster::Cluster;
use ottla_client::client::failure::ClientError;
use ottla_client::client::requests;
use ottla_decisions::auth::resource::{Operation, PatternType, Permission, ResourceType};
use ottla_types::ErrorCode;
use serde::Serialize;

#[derive(Serialize)]
struct AclList<'a> {
    /// Whether the cluster has an authorizer.
    enabled: bool,
    acls: Vec<Acl<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Acl<'a> {
    principal: &'a str,
    host: &'a str,
    permission: String,
    operation: String,
    resource_type: String,
    name: &'a str,
    pattern: String,
}

pub async fn list(cluster: &mut Cluster) -> Answer {
    let answer = cluster.client.admin(&requests::describe_all_acls()).await?;
    let enabled = answer.error_code != ErrorCode::SecurityDisabled.code();
    if enabled {
        ClientError::check(answer.error_code, None)?;
    }
    let acls = answer.resources.iter().flat_map(|resource| {
        resource.acls.iter().map(|acl| Acl {
            principal: &acl.principal,
            host: &acl.host,
            permission: name(Permission::from_code(acl.permission_type)),
            operation: name(Operation::from_code(acl.operation)),
            resource_type: name(ResourceType::from_code(resource.resource_type)),
            name: &resource.resource_name,
            pattern: name(PatternType::from_code(resource.pattern_type)),
        })
    });
    cluster.answer(AclList {
        enabled,
        acls: acls.collect(),
    })
}

fn name(word: Option<impl ToString>) -> String {
    word.map_or("UNKNOWN".to_owned(), |word| word.to_string())
}
