//! CreateAcls and DeleteAcls.

use crate::auth::filter::Filter;
use crate::auth::resource::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
use crate::auth::subnet::Subnet;
use crate::controller::refusal::answer;
use crate::controller::{Controller, MAX_RECORDS_PER_COMMAND, Moment, Outcome, Refusal};
use crate::metadata::{Acl, MetadataRecord, MetadataVersion};
use ottla_messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_messages::create_acls_response::{AclCreationResult, CreateAclsResponse};
use ottla_messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsResponse};
use ottla_messages::remove_access_control_entry_record::RemoveAccessControlEntryRecord;
use ottla_types::{ErrorCode, Uuid};
use std::collections::{BTreeSet, HashSet};

/// Maximum number of ACLs in a DeleteAcls response. The response lists the matches of each filter, and several filters
/// can match the same ACLs.
const MAX_SHOWN: usize = 10 * MAX_RECORDS_PER_COMMAND;
/// An ACL counts once more towards that limit for each time that its names have this many bytes.
const LONG_NAMES: usize = 256;

impl Controller {
    /// Creating an ACL that already exists succeeds without a record.
    pub fn create_acls(&self, moment: &mut Moment<'_>, request: &CreateAclsRequest) -> Outcome<CreateAclsResponse> {
        // Values such as ANY and MATCH are valid only in filters. If a creation contains one, Kafka refuses the whole
        // request.
        if request.creations.iter().any(is_filter) {
            let senseless = AclCreationResult {
                error_code: ErrorCode::UnknownServerError.code(),
                error_message: None,
            };
            return Outcome::reply(CreateAclsResponse {
                results: vec![senseless; request.creations.len()],
                ..CreateAclsResponse::default()
            });
        }
        let mut records = Vec::new();
        let mut new = HashSet::new();
        let mut results: Vec<Result<(), Refusal>> = Vec::with_capacity(request.creations.len());
        for creation in &request.creations {
            let acl = match check(creation, self.level()) {
                Ok(acl) => acl,
                Err(refusal) => {
                    results.push(Err(refusal));
                    continue;
                }
            };
            // Also skip an ACL that the same request has already created.
            if !self.image().acls().contains(&acl) && new.insert(acl.clone()) {
                records.push(MetadataRecord::from(acl.to_record(moment.random.uuid())));
            }
            results.push(Ok(()));
        }
        if records.len() > MAX_RECORDS_PER_COMMAND {
            records.clear();
            let valid = results.iter_mut().filter(|result| result.is_ok());
            valid.for_each(|result| *result = Err(Refusal::too_large()));
        }
        let results = results.iter().map(|result| {
            let (error_code, error_message) = answer(result);
            AclCreationResult {
                error_code,
                // On success, Kafka sends an empty text here instead of null.
                error_message: Some(error_message.unwrap_or_default()),
            }
        });
        let response = CreateAclsResponse {
            results: results.collect(),
            ..CreateAclsResponse::default()
        };
        Outcome::of(records, response).atomic()
    }

    /// Deletes all ACLs that match any of the filters.
    pub fn delete_acls(&self, filters: &[Filter<'_>]) -> Outcome<DeleteAclsResponse> {
        let mut removed: BTreeSet<Uuid> = BTreeSet::new();
        let mut filter_results = Vec::with_capacity(filters.len());
        let mut left = MAX_SHOWN;
        for filter in filters {
            let matching = filter.among(self.image().acls()).map_while(|(id, acl)| {
                let bytes = acl.resource_name.len() + acl.principal.len() + acl.host.len();
                left = left.saturating_sub(1 + bytes / LONG_NAMES);
                removed.insert(*id);
                (left > 0).then(|| shown(acl))
            });
            let matching_acls: Vec<_> = matching.collect();
            filter_results.push(DeleteAclsFilterResult {
                error_message: None,
                matching_acls,
                ..DeleteAclsFilterResult::default()
            });
            if left == 0 {
                break;
            }
        }
        if removed.len() > MAX_RECORDS_PER_COMMAND || left == 0 {
            // Do not delete a part of the matches: the caller would believe that all are deleted.
            let message = if removed.len() > MAX_RECORDS_PER_COMMAND {
                format!("Cannot remove more than {MAX_RECORDS_PER_COMMAND} acls in a single delete operation.")
            } else {
                "The list of matching acls would be too large. Use fewer or narrower filters.".to_owned()
            };
            let refused = filters.iter().map(|_| DeleteAclsFilterResult {
                error_code: ErrorCode::InvalidRequest.code(),
                error_message: Some(message.as_str().into()),
                ..DeleteAclsFilterResult::default()
            });
            return Outcome::reply(DeleteAclsResponse {
                filter_results: refused.collect(),
                ..DeleteAclsResponse::default()
            });
        }
        let records = removed
            .into_iter()
            .map(|id| RemoveAccessControlEntryRecord { id }.into());
        let response = DeleteAclsResponse {
            filter_results,
            ..DeleteAclsResponse::default()
        };
        Outcome::of(records.collect(), response).atomic()
    }
}

fn shown(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_code: 0,
        error_message: None,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    }
}

/// Whether the creation contains ANY or MATCH, which only filters may use.
fn is_filter(creation: &AclCreation) -> bool {
    creation.resource_type == ResourceType::Any.code()
        || [PatternType::Any.code(), PatternType::Match.code()].contains(&creation.resource_pattern_type)
        || creation.operation == Operation::Any.code()
        || creation.permission_type == Permission::Any.code()
}

/// Validates one creation and converts it to an ACL.
fn check(creation: &AclCreation, level: MetadataVersion) -> Result<Acl, Refusal> {
    let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let name = &creation.resource_name;
    if creation.resource_type == ResourceType::Cluster.code() && name != CLUSTER_NAME {
        return refuse(format!(
            "The only valid name for the CLUSTER resource is {CLUSTER_NAME}"
        ));
    }
    if name.is_empty() {
        return refuse("Invalid empty resource name".to_owned());
    }
    let unknown = [
        (
            "resourceType",
            ResourceType::from_code(creation.resource_type).is_none(),
        ),
        (
            "patternType",
            PatternType::from_code(creation.resource_pattern_type).is_none(),
        ),
        ("operation", Operation::from_code(creation.operation).is_none()),
        (
            "permissionType",
            Permission::from_code(creation.permission_type).is_none(),
        ),
    ];
    if let Some((what, _)) = unknown.into_iter().find(|(_, is_unknown)| *is_unknown) {
        return refuse(format!("Invalid {what} UNKNOWN"));
    }
    if !creation.principal.contains(':') {
        return refuse(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type from the principal name)",
            creation.principal
        ));
    }
    check_host(&creation.host, level)?;
    Ok(Acl {
        resource_type: creation.resource_type,
        resource_name: name.clone(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.clone(),
        host: creation.host.clone(),
        operation: creation.operation,
        permission_type: creation.permission_type,
    })
}

/// Refuses a subnet that is invalid, or that older brokers of the cluster would ignore.
fn check_host(host: &str, level: MetadataVersion) -> Result<(), Refusal> {
    let is_subnet = host.contains('/');
    if is_subnet && !level.subnets_in_acls() {
        let message = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
        return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
    }
    if is_subnet && Subnet::parse(host).is_none() {
        let message = format!("Invalid CIDR notation '{host}': expected a subnet like 10.0.0.0/8 or 2001:db8::/32");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    // Kafka 4.3 accepts an empty host.
    if host.is_empty() && level.subnets_in_acls() {
        return Err(Refusal::new(
            ErrorCode::InvalidRequest,
            "Host pattern cannot be null or empty",
        ));
    }
    Ok(())
}
