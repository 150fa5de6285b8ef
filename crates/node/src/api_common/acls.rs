//! Shared by CreateAcls, DescribeAcls and DeleteAcls.
//!
//! Each element of an ACL or of a filter is a code of one byte on the wire. A request with the code UNKNOWN gets no
//! response: its connection is closed.

use crate::quorum::active_controller::Stopped;
use crate::services::{ClientSecurity, ControllerAccess};
use crate::session::outcome::Reply;
use compact_str::CompactString;
use ottla_decisions::auth::filter::Filter;
use ottla_decisions::auth::resource::{Operation, PatternType, Permission, ResourceType};

/// The code that clients send for a value that they do not know.
pub const UNKNOWN: i8 = 0;

/// Whether ACLs have no effect, because this node is a controller and has no authorizer.
pub fn is_disabled(controller: &ControllerAccess, security: &ClientSecurity) -> bool {
    controller.quorum.is_controller() && security.authorizer.is_none()
}

/// Creates a filter; `None` if a code is unknown. `codes`: resource type, pattern type, operation and permission.
/// `names`: name of the resource, principal and host.
pub fn filter<'a>(codes: [i8; 4], names: [&'a Option<CompactString>; 3]) -> Option<Filter<'a>> {
    let [resource_type, pattern_type, operation, permission] = codes;
    let [resource_name, principal, host] = names.map(|name| name.as_deref());
    Some(Filter {
        resource_type: ResourceType::from_code(resource_type)?,
        resource_name,
        pattern_type: PatternType::from_code(pattern_type)?,
        principal,
        host,
        operation: Operation::from_code(operation)?,
        permission: Permission::from_code(permission)?,
    })
}

/// Closes the connection if the controller has stopped before it could respond.
pub fn reply<T>(controlled: Result<T, Stopped>) -> Reply<T> {
    match controlled {
        Ok(answer) => Reply::Send(answer),
        Err(stopped) => Reply::Close(stopped.to_string()),
    }
}
