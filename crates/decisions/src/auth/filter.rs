//! Filter for ACLs, used by DescribeAcls and DeleteAcls.

use crate::auth::resource::{Operation, PatternType, Permission, ResourceType};
use crate::metadata::acls::WILDCARD;
use crate::metadata::{Acl, Acls};
use ottla_types::Uuid;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Selects ACLs by their fields. An ACL must match in all of them; `None` and `Any` match everything.
#[derive(Clone, Copy, Debug)]
pub struct Filter<'a> {
    pub resource_type: ResourceType,
    pub resource_name: Option<&'a str>,
    pub pattern_type: PatternType,
    pub principal: Option<&'a str>,
    pub host: Option<&'a str>,
    pub operation: Operation,
    pub permission: Permission,
}

impl Filter<'_> {
    /// Entries that match. If the filter names a resource or a principal, only entries for it are looked at, because
    /// one request may have many filters.
    pub fn among<'a>(&'a self, acls: &'a Acls) -> impl Iterator<Item = (&'a Uuid, &'a Arc<Acl>)> {
        let candidates: Box<dyn Iterator<Item = _> + 'a> = match (self.resource_name, self.principal) {
            (Some(name), _) if self.pattern_type != PatternType::Match => {
                Box::new(acls.on(self.resource_types(), name))
            }
            (_, Some(principal)) => Box::new(acls.of(principal)),
            _ => Box::new(acls.iter()),
        };
        candidates.filter(|(_, acl)| self.matches(acl))
    }

    fn resource_types(&self) -> RangeInclusive<i8> {
        match self.resource_type {
            ResourceType::Any => ResourceType::Topic.code()..=ResourceType::User.code(),
            one => one.code()..=one.code(),
        }
    }

    fn matches(&self, acl: &Acl) -> bool {
        let is = |wanted: i8, any: i8, found: i8| wanted == any || wanted == found;
        let named = |wanted: Option<&str>, found: &str| wanted.is_none_or(|wanted| wanted == found);
        is(self.resource_type.code(), ResourceType::Any.code(), acl.resource_type)
            && is(self.operation.code(), Operation::Any.code(), acl.operation)
            && is(self.permission.code(), Permission::Any.code(), acl.permission_type)
            && named(self.principal, &acl.principal)
            && named(self.host, &acl.host)
            && self.matches_pattern(acl)
    }

    fn matches_pattern(&self, acl: &Acl) -> bool {
        let found = acl.resource_name.as_str();
        let same = self.resource_name.is_none_or(|name| name == found);
        let is_prefixed = acl.pattern_type == PatternType::Prefixed.code();
        match self.pattern_type {
            PatternType::Any => same,
            // Match all ACLs that apply to the resource with this name.
            PatternType::Match if is_prefixed => self.resource_name.is_none_or(|name| name.starts_with(found)),
            PatternType::Match => same || found == WILDCARD,
            exactly => same && acl.pattern_type == exactly.code(),
        }
    }
}
