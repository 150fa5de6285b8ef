//! The cluster's ACLs, indexed by resource and by principal.

use crate::metadata::Acl;
use compact_str::CompactString;
use imbl::OrdMap;
use ottla_types::Uuid;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Resource name that matches every resource of its type, if the pattern is literal.
pub const WILDCARD: &str = "*";
/// Kafka's code of the pattern type LITERAL: the ACL applies to the resource with exactly its name.
pub const LITERAL: i8 = 3;
/// Kafka's code of the pattern type PREFIXED: the ACL applies to all resources whose names begin with its name.
pub const PREFIXED: i8 = 4;
/// Principal that matches all users.
pub const EVERYBODY: &str = "User:*";

/// All ACLs of the cluster. Every authorization looks them up by resource, while DescribeAcls and DeleteAcls can also
/// ask by principal. The three maps share the same entries.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Acls {
    by_id: OrdMap<Uuid, Arc<Acl>>,
    /// By resource type and resource name. The entries of one resource are sorted by `order`.
    by_resource: OrdMap<(i8, CompactString), Arc<Vec<Entry>>>,
    /// By principal and ACL id, so that the ACLs of one principal form a range.
    by_principal: OrdMap<(CompactString, Uuid), Arc<Acl>>,
}

/// An ACL with its id.
type Entry = (Uuid, Arc<Acl>);

/// The result of `Acls::about`: the ACLs that decide whether one principal may access one resource.
#[derive(Default)]
pub struct MatchingAcls<'a> {
    /// Whether there are entries for the resource, including those of other principals.
    pub exists: bool,
    /// The ACLs that name the principal or all users. The caller still has to compare host and operation.
    pub lists: Vec<&'a Acl>,
}

/// Sort order of the entries of a resource. It lets us find the entries of one principal without looking at the others.
fn order(acl: &Acl) -> (i8, &str) {
    (acl.pattern_type, &acl.principal)
}

/// The entries with this pattern type and principal. `acls` must be sorted by `order`.
fn of_order<'a>(acls: &'a [Entry], wanted: (i8, &str)) -> &'a [Entry] {
    let from = acls.partition_point(|(_, acl)| order(acl) < wanted);
    let rest = acls.get(from..).unwrap_or_default();
    let count = rest.partition_point(|(_, acl)| order(acl) == wanted);
    rest.get(..count).unwrap_or_default()
}

impl Acls {
    pub fn iter(&self) -> impl Iterator<Item = (&Uuid, &Arc<Acl>)> {
        self.by_id.iter()
    }

    pub fn get(&self, id: Uuid) -> Option<&Acl> {
        self.by_id.get(&id).map(Arc::as_ref)
    }

    /// Whether both are clones of the same set, with no change in between. Compares only a pointer, so equal sets that
    /// were built separately give `false`.
    pub fn is_same(&self, other: &Acls) -> bool {
        self.by_id.ptr_eq(&other.by_id)
    }

    /// Whether an ACL with the same content exists, under any id.
    pub fn contains(&self, acl: &Acl) -> bool {
        let key = (acl.resource_type, acl.resource_name.clone());
        let same = self.by_resource.get(&key);
        same.is_some_and(|same| of_order(same, order(acl)).iter().any(|(_, other)| **other == *acl))
    }

    /// Entries for this principal or for all users.
    pub fn naming<'a>(&'a self, principal: &str) -> impl Iterator<Item = &'a Acl> {
        let named = [principal, EVERYBODY].into_iter().flat_map(|name| self.of(name));
        named.map(|(_, acl)| &**acl)
    }

    /// Entries whose principal is exactly this one.
    pub fn of<'a>(&'a self, principal: &str) -> impl Iterator<Item = (&'a Uuid, &'a Arc<Acl>)> + use<'a> {
        let (first, last) = (Uuid([0; 16]), Uuid([u8::MAX; 16]));
        let named = self
            .by_principal
            .range((principal.into(), first)..=(principal.into(), last));
        named.map(|((_, id), acl)| (id, acl))
    }

    /// Entries for resources of these types whose name is exactly this one.
    pub fn on<'a>(
        &'a self,
        mut resource_types: RangeInclusive<i8>,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a Uuid, &'a Arc<Acl>)> {
        let same = std::iter::from_fn(move || Some(self.by_resource.get(&(resource_types.next()?, name.into()))));
        same.flatten().flat_map(|same| same.iter()).map(|(id, acl)| (id, acl))
    }

    /// Adds the ACL to all three indexes. It replaces an ACL with the same id.
    pub(super) fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        let key = (acl.resource_type, acl.resource_name.clone());
        let same = Arc::make_mut(self.by_resource.entry(key).or_default());
        let place = same.partition_point(|(_, other)| order(other) <= order(&acl));
        same.insert(place, (id, acl.clone()));
        self.by_principal.insert((acl.principal.clone(), id), acl.clone());
        self.by_id.insert(id, acl);
    }

    pub(super) fn remove(&mut self, id: Uuid) {
        let Some(acl) = self.by_id.remove(&id) else { return };
        self.by_principal.remove(&(acl.principal.clone(), id));
        let key = (acl.resource_type, acl.resource_name.clone());
        let Some(same) = self.by_resource.get_mut(&key) else {
            return;
        };
        let same = Arc::make_mut(same);
        let from = same.partition_point(|(_, other)| order(other) < order(&acl));
        let mut rest = same.iter().skip(from);
        if let Some(place) = rest.position(|(other, _)| *other == id) {
            same.remove(from + place);
        }
        if same.is_empty() {
            self.by_resource.remove(&key);
        }
    }

    /// Entries for a resource of this type, by its name, a prefix or the wildcard, that apply to this principal or to
    /// all users.
    pub fn about(&self, resource_type: i8, name: &str, principal: &str) -> MatchingAcls<'_> {
        let mut found = MatchingAcls::default();
        // All prefixes of the name sort before it, the longest one last. So the search goes backwards from the name.
        let mut rest = name;
        loop {
            let last = (resource_type, CompactString::from(rest));
            let Some(((kind, pattern), acls)) = self.by_resource.range(..=last).next_back() else {
                break;
            };
            if *kind != resource_type {
                break;
            }
            let shared = shared_beginning(name, pattern);
            if shared.len() < pattern.len() {
                // This pattern is not a prefix of the name. No prefix can be longer than the part that both have in
                // common, so the search jumps there.
                rest = shared;
                continue;
            }
            let exact = pattern == name;
            if exact {
                found.add(acls, LITERAL, principal);
            }
            found.add(acls, PREFIXED, principal);
            let Some((before, _)) = pattern.char_indices().next_back() else {
                break;
            };
            rest = &name[..before];
        }
        if name != WILDCARD {
            let any = self
                .by_resource
                .get(&(resource_type, CompactString::const_new(WILDCARD)));
            any.into_iter().for_each(|acls| found.add(acls, LITERAL, principal));
        }
        found
    }
}

impl<'a> MatchingAcls<'a> {
    /// Adds those entries of one resource name that have this pattern type and apply to the principal.
    fn add(&mut self, acls: &'a [Entry], pattern_type: i8, principal: &str) {
        let from = acls.partition_point(|(_, acl)| acl.pattern_type < pattern_type);
        self.exists |= acls.get(from).is_some_and(|(_, acl)| acl.pattern_type == pattern_type);
        for name in [principal, EVERYBODY] {
            let named = of_order(acls, (pattern_type, name));
            self.lists.extend(named.iter().map(|(_, acl)| &**acl));
        }
    }
}

/// The longest common prefix of both strings.
fn shared_beginning<'a>(name: &'a str, other: &str) -> &'a str {
    let same = name
        .char_indices()
        .zip(other.chars())
        .find(|((_, one), other)| one != other);
    match same {
        Some(((differs, _), _)) => &name[..differs],
        None => &name[..name.len().min(other.len())],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: i8 = 2;

    /// Creates one ACL for each pattern. The principals take turns.
    fn acls(patterns: &[(&str, i8)], principals: &[&str]) -> Acls {
        let mut acls = Acls::default();
        for (number, (name, pattern_type)) in patterns.iter().enumerate() {
            let acl = Acl {
                resource_type: TOPIC,
                resource_name: (*name).into(),
                pattern_type: *pattern_type,
                principal: principals[number % principals.len()].into(),
                host: "*".into(),
                operation: 3,
                permission_type: 3,
            };
            acls.insert(Uuid([number as u8 + 1; 16]), acl);
        }
        acls
    }

    fn matches(pattern: &str, pattern_type: i8, name: &str) -> bool {
        match pattern_type {
            PREFIXED => name.starts_with(pattern),
            _ => pattern == name || pattern == WILDCARD,
        }
    }

    #[test]
    fn acls_match_resources_by_literal_name_prefix_and_wildcard() {
        let names = ["", "*", "a", "ab", "abc", "abd", "b", "é", "éa", "aé", "!", "*a", "ab*"];
        let patterns: Vec<(&str, i8)> = names
            .iter()
            .flat_map(|name| [(*name, LITERAL), (*name, PREFIXED)])
            .collect();
        // Each seed chooses another subset of the patterns.
        for seed in 0..997u64 {
            let chosen = patterns.iter().enumerate();
            let chosen = chosen.filter(|(place, _)| ((seed * 2_654_435_761) >> (place % 29)) & 1 == 1);
            let chosen: Vec<(&str, i8)> = chosen.map(|(_, pattern)| *pattern).collect();
            let all = acls(&chosen, &["User:a", EVERYBODY, "User:b"]);
            for name in names {
                let found = all.about(TOPIC, name, "User:a");
                let about = |(pattern, kind): &(&str, i8)| matches(pattern, *kind, name);
                assert_eq!(found.exists, chosen.iter().any(about), "{name:?} among {chosen:?}");
                let found = found.lists.into_iter();
                let mut found: Vec<_> = found
                    .map(|acl| (acl.resource_name.as_str(), acl.pattern_type))
                    .collect();
                // Every third entry belongs to another principal.
                let expected = chosen.iter().enumerate().filter(|(number, _)| number % 3 != 2);
                let expected = expected.map(|(_, pattern)| *pattern).filter(about);
                let mut expected: Vec<_> = expected.collect();
                found.sort_unstable();
                expected.sort_unstable();
                assert_eq!(found, expected, "{name:?} among {chosen:?}");
            }
            assert!(!all.about(TOPIC + 1, "a", "User:a").exists);
            let naming = all.naming("User:a").count();
            assert_eq!(naming, (0..chosen.len()).filter(|number| number % 3 != 2).count());
        }
    }

    #[test]
    fn removed_acls_no_longer_match_any_resource() {
        let mut all = acls(&[("a", LITERAL), ("a", LITERAL), ("a", PREFIXED)], &["User:a"]);
        let one = all.about(TOPIC, "a", "User:a").lists[0].clone();
        all.remove(Uuid([1; 16]));
        assert!(all.contains(&one), "the same rule has another id, too");
        all.remove(Uuid([2; 16]));
        assert!(!all.contains(&one));
        all.remove(Uuid([3; 16]));
        all.remove(Uuid([3; 16]));
        assert_eq!(all, Acls::default());
    }
}
