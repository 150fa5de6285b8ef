//! Authorization by the cluster's ACLs, with the rules of Kafka's StandardAuthorizer.
//!
//! A super user may do everything. For other users, a matching ACL that denies wins over one that allows. If none
//! matches, the operation is denied, unless the resource has no ACLs at all and `allow.everyone.if.no.acl.found` is
//! set.

use crate::auth::resource::{Operation, PatternType, Permission, Resource, ResourceType};
use crate::auth::subnet::Subnet;
use crate::metadata::acls::WILDCARD;
use crate::metadata::{Acl, Acls};
use ottla_config::{ConfigError, Properties};
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

/// An arbitrary resource name, the same as in Kafka. `authorize_any` tries it first, to catch rights that hold for any
/// name: those of super users, wildcards and resources without ACLs.
const NAMELESS: &str = "hardcode";

/// Decides requests by the ACLs in the metadata image. It holds only the settings that do not change while a node runs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Authorizer {
    /// Principals that may do everything, written `Type:name`.
    pub super_users: BTreeSet<String>,
    /// Whether all users may use resources without ACLs (`allow.everyone.if.no.acl.found`).
    pub open_without_acl: bool,
}

/// The principal that sent a request, and its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requester {
    /// Written `User:name`.
    pub principal: String,
    pub host: IpAddr,
}

/// A requester with the ACLs of one moment. While two of these are equal, all verdicts are the same.
pub struct Permissions {
    pub requester: Requester,
    pub acls: Acls,
}

impl PartialEq for Permissions {
    fn eq(&self, other: &Permissions) -> bool {
        self.requester == other.requester && self.acls.is_same(&other.acls)
    }
}

/// The rule that decided an authorization.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Rule<'a> {
    SuperUser,
    /// This ACL has allowed or denied the operation.
    Acl(&'a Acl),
    /// No ACL allows or denies the operation. The value says whether it is allowed anyway.
    Default(bool),
}

impl Rule<'_> {
    pub fn allows(self) -> bool {
        match self {
            Rule::SuperUser => true,
            Rule::Acl(acl) => acl.permission_type == Permission::Allow.code(),
            Rule::Default(allows) => allows,
        }
    }
}

impl Authorizer {
    /// Reads the authorizer's settings from a node's configuration. Returns `None` if it has no authorizer.
    pub fn wanted(given: &Properties) -> Result<Option<Authorizer>, ConfigError> {
        if given
            .get("authorizer.class.name")
            .is_none_or(|class| class.trim().is_empty())
        {
            return Ok(None);
        }
        let listed = given.get("super.users").map_or("", String::as_str);
        let users = listed.split(';').map(str::trim).filter(|user| !user.is_empty());
        let users = users.map(|user| {
            if user.contains(':') {
                Ok(user.to_owned())
            } else {
                Err(ConfigError::Invalid(format!(
                    "super.users: expected a string in format principalType:principalName but got {user}"
                )))
            }
        });
        let open = given.get("allow.everyone.if.no.acl.found");
        Ok(Some(Authorizer {
            super_users: users.collect::<Result<_, _>>()?,
            open_without_acl: open.is_some_and(|open| open.trim().eq_ignore_ascii_case("true")),
        }))
    }

    /// Decides whether the operation is allowed. An ACL that denies it takes precedence over all that allow it. The
    /// result names the deciding rule, for the audit log; `Rule::allows` gives the answer.
    pub fn authorize<'a>(
        &self,
        acls: &'a Acls,
        requester: &Requester,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Rule<'a> {
        if self.super_users.contains(&requester.principal) {
            return Rule::SuperUser;
        }
        let about = acls.about(resource.kind().code(), resource.name(), &requester.principal);
        let mut rule = Rule::Default(self.open_without_acl && !about.exists);
        for acl in about.lists {
            let is_selected = is_at(acl, requester.host) && covers(acl, operation);
            match acl.permission_type == Permission::Deny.code() {
                true if is_selected => return Rule::Acl(acl),
                false if is_selected => rule = Rule::Acl(acl),
                _ => {}
            }
        }
        rule
    }

    /// Whether the principal may have more rights from another address: an ACL allows something only elsewhere, or
    /// denies something only here. With an unspecified address, each ACL for a host or a subnet counts.
    pub fn may_gain_elsewhere(&self, acls: &Acls, requester: &Requester) -> bool {
        let mut for_one_host = acls.naming(&requester.principal).filter(|acl| acl.host != WILDCARD);
        let denies = |acl: &Acl| acl.permission_type == Permission::Deny.code();
        let gains = |acl| requester.host.is_unspecified() || denies(acl) == is_at(acl, requester.host);
        !self.super_users.contains(&requester.principal) && for_one_host.any(gains)
    }

    /// Whether the principal has this right for any name of the type. A denied prefix overrides all allowed names and
    /// prefixes that begin with it.
    pub fn authorize_any(&self, acls: &Acls, requester: &Requester, operation: Operation, kind: ResourceType) -> bool {
        let nameless = match kind {
            ResourceType::Topic => Resource::Topic(NAMELESS),
            ResourceType::Group => Resource::Group(NAMELESS),
            _ => Resource::TransactionalId(NAMELESS),
        };
        if self.authorize(acls, requester, operation, nameless).allows() {
            return true;
        }
        let matched = acls.naming(&requester.principal).filter(|acl| {
            let exactly = [operation.code(), Operation::All.code()].contains(&acl.operation);
            acl.resource_type == kind.code() && exactly && is_at(acl, requester.host)
        });
        let (denied, allowed): (Vec<&Acl>, Vec<&Acl>) =
            matched.partition(|acl| acl.permission_type == Permission::Deny.code());
        let is_literal = |acl: &Acl| acl.pattern_type == PatternType::Literal.code();
        let is_wildcard = |acl: &Acl| is_literal(acl) && acl.resource_name == WILDCARD;
        if denied.iter().any(|acl| is_wildcard(acl)) {
            return false;
        }
        let denied: BTreeSet<(bool, &str)> = denied
            .iter()
            .map(|acl| (is_literal(acl), acl.resource_name.as_str()))
            .collect();
        let is_denied = |acl: &Acl| {
            let name = acl.resource_name.as_str();
            let mut ends = name.char_indices().map(|(at, letter)| at + letter.len_utf8());
            is_literal(acl) && denied.contains(&(true, name)) || ends.any(|end| denied.contains(&(false, &name[..end])))
        };
        allowed.into_iter().any(|acl| is_wildcard(acl) || !is_denied(acl))
    }
}

/// Whether the ACL applies to this address. Addresses are compared after parsing, because they can be written in
/// several ways: Java writes `::1` as `0:0:0:0:0:0:0:1`.
fn is_at(acl: &Acl, host: IpAddr) -> bool {
    if acl.host == WILDCARD {
        return true;
    }
    if let Some(subnet) = Subnet::parse(&acl.host) {
        return subnet.contains(host);
    }
    // Java appends the network interface to the address, but the interface is not known here. An ACL that denies
    // ignores the interface, so that it applies to all of them.
    let written = if acl.permission_type == Permission::Deny.code() {
        acl.host.split('%').next().unwrap_or_default()
    } else {
        &acl.host
    };
    written
        .parse()
        .is_ok_and(|written: IpAddr| written.to_canonical() == host)
}

/// Whether an entry applies to an operation. The right to read, write, delete or alter includes the right to describe;
/// a denial does not.
fn covers(acl: &Acl, operation: Operation) -> bool {
    use Operation::*;
    let implied: &[Operation] = match operation {
        Describe if acl.permission_type == Permission::Allow.code() => &[Read, Write, Delete, Alter],
        DescribeConfigs if acl.permission_type == Permission::Allow.code() => &[AlterConfigs],
        _ => &[],
    };
    let named = acl.operation;
    named == All.code() || named == operation.code() || implied.iter().any(|implying| implying.code() == named)
}

/// Formats the rule as at the end of a line in Kafka's audit log.
impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let acl = match self {
            Rule::SuperUser => return f.write_str("SuperUser"),
            Rule::Default(true) => return f.write_str("DefaultAllow"),
            Rule::Default(false) => return f.write_str("DefaultDeny"),
            Rule::Acl(acl) => acl,
        };
        let word = |word: Option<String>| word.unwrap_or_else(|| "UNKNOWN".to_owned());
        write!(
            f,
            "MatchingAcl(acl=StandardAcl[resourceType={}, resourceName={}, patternType={}, principal={}, host={}, operation={}, \
             permissionType={}])",
            word(ResourceType::from_code(acl.resource_type).map(|kind| kind.to_string())),
            acl.resource_name,
            word(PatternType::from_code(acl.pattern_type).map(|kind| kind.to_string())),
            acl.principal,
            acl.host,
            word(Operation::from_code(acl.operation).map(|operation| operation.to_string())),
            word(Permission::from_code(acl.permission_type).map(|permission| permission.to_string())),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acl_hosts_match_an_ip_address_or_its_subnet_in_any_notation() {
        let allow = Permission::Allow.code();
        let deny = Permission::Deny.code();
        for (written, permission_type, host, expected) in [
            ("10.0.0.1", allow, "10.0.0.1", true),
            ("10.0.0.1", deny, "10.0.0.2", false),
            ("0:0:0:0:0:0:0:1", allow, "::1", true),
            ("2001:DB8:0:0:0:0:0:1", deny, "2001:db8::1", true),
            ("fe80:0:0:0:0:0:0:1%eth0", deny, "fe80::1", true),
            ("fe80:0:0:0:0:0:0:1%eth0", allow, "fe80::1", false),
            ("::ffff:10.0.0.1", deny, "10.0.0.1", true),
            ("localhost", allow, "127.0.0.1", false),
            ("*", deny, "::1", true),
            ("10.1.0.0/17", allow, "10.1.0.0", true),
            ("10.1.0.0/17", allow, "10.1.127.255", true),
            ("10.1.0.0/17", allow, "10.1.128.0", false),
            ("10.1.2.3/8", deny, "10.9.9.9", true),
            ("010.001.0.0/08", deny, "10.9.9.9", true),
            ("10.0.0.1/32", allow, "10.0.0.1", true),
            ("10.0.0.1/32", allow, "10.0.0.0", false),
            ("10.0.0.1/33", allow, "10.0.0.1", false),
            ("0.0.0.0/0", deny, "255.0.0.1", true),
            ("0.0.0.0/0", allow, "::1", false),
            ("::/0", allow, "10.0.0.1", false),
            ("2001:db8::/32", allow, "2001:db8:ffff::1", true),
            ("2001:db8::/32", allow, "2001:db9::1", false),
            ("[::1]/128", deny, "::1", true),
            ("::00001/128", deny, "::1", true),
            ("::0.0.0.01/128", deny, "::1", true),
            ("::/-0", deny, "::1", true),
        ] {
            let acl = Acl {
                resource_type: ResourceType::Topic.code(),
                resource_name: "t".into(),
                pattern_type: PatternType::Literal.code(),
                principal: "User:a".into(),
                host: written.into(),
                operation: Operation::Read.code(),
                permission_type,
            };
            assert_eq!(is_at(&acl, host.parse().unwrap()), expected, "{written} and {host}");
        }
    }
}
