//! What roles allow on topics, groups, transactional IDs and the cluster.
//!
//! A role grants rights in two ways, which never combine:
//! - Read or write permission on the resource's key, such as `synod/topics/T`, allows several operations.
//! - An ACL allows one. It is stored as a permission on exactly one key that spells it. A range that merely
//!   includes such keys is no ACL, or a role that may read the whole store would have every right.

use std::collections::BTreeSet;

use synod_kafka::{Access, Acl, Resource};
use synod_kafka_wire::{ErrorCode, KafkaError};
use synod_net::auth::{AuthSnapshot, User};
use synod_node::Identity;
use synod_state::auth::Access::{Read, Write};
use synod_state::auth::{AuthCommand, Permission, ROOT, RangePermissions};
use synod_state::kv::KeyRange;
use synod_topics::{group_permission_key, topic_permission_key};

/// Whether this user may write records to the topic, by a permission or an ACL.
#[must_use]
pub fn may_produce(known: &AuthSnapshot, who: &Identity, topic: &str) -> bool {
    !known.enabled || is_permitted(known, who, Resource::Topic, topic, Access::Write)
}

/// Whether this user has the rights to fill a new topic with this name and to set its configs.
#[must_use]
pub fn may_restore(known: &AuthSnapshot, who: &Identity, topic: &str) -> bool {
    let needs = [Access::Write, Access::AlterConfigs];
    needs.into_iter().all(|access| is_permitted(known, who, Resource::Topic, topic, access))
}

pub(crate) fn is_permitted(
    known: &AuthSnapshot,
    who: &Identity,
    resource: Resource,
    name: &str,
    wanted: Access,
) -> bool {
    let Some(user) = known.user(who) else { return false };
    let by_key = |key: String| key_allows(wanted, &|right| known.allows(who, right, &key));
    user.roles.contains(ROOT)
        || key_of(resource, name).is_some_and(by_key)
        || acl_allows(known, who, resource, name, wanted)
}

pub(crate) fn acl_allows(
    known: &AuthSnapshot,
    who: &Identity,
    resource: Resource,
    name: &str,
    wanted: Access,
) -> bool {
    let Some(user) = known.user(who) else { return false };
    roles(known, user).any(|role| has_acl(role, resource, name, wanted))
}

fn key_allows(wanted: Access, has: &dyn Fn(synod_state::auth::Access) -> bool) -> bool {
    match wanted {
        Access::Describe | Access::DescribeConfigs => has(Read) || has(Write),
        Access::Read => has(Read),
        Access::Write | Access::Create => has(Write),
        _ => has(Read) && has(Write),
    }
}

/// A role is sorted by key, so only its prefixes, its wildcards and the ACLs for this name are read.
fn has_acl(role: &[Permission], resource: Resource, name: &str, wanted: Access) -> bool {
    let starts = [["prefixed/", "", ""], ["literal/", name, "/"], ["literal/", Acl::WILDCARD, "/"]];
    starts.into_iter().any(|[pattern, own_name, end]| {
        let resource = name_in(&Resource::NAMES, resource);
        let start = [ACL_PREFIX, resource, "/", pattern, own_name, end].concat().into_bytes();
        let rest = &role[role.partition_point(|own| own.range.key < start)..];
        let found = rest.iter().take_while(|own| own.range.key.starts_with(&start));
        found.filter_map(decode).any(|(_, pattern, is_prefix, access)| {
            access.implies(wanted) && Acl::covers(pattern, is_prefix, name)
        })
    })
}

/// The ACLs of all users, and their permissions on keys as far as ACLs can express them.
pub(crate) fn list(known: &AuthSnapshot) -> BTreeSet<Acl> {
    let mut all = BTreeSet::new();
    for (name, user) in &known.users {
        all.extend(to_acls(name, &Vec::from_iter(roles(known, user).flatten())));
    }
    all
}

fn to_acls(user: &str, granted: &[&Permission]) -> Vec<Acl> {
    let (merged, mut acls) = (RangePermissions::merged(granted.iter().copied()), Vec::new());
    let mut add = |(resource, name, is_prefix, access): (Resource, &str, bool, Access)| {
        acls.push(Acl { resource, name: name.into(), is_prefix, user: user.into(), access });
    };
    granted.iter().copied().filter_map(decode).for_each(&mut add);
    for (resource, _) in Resource::NAMES {
        let Some(start) = key_of(resource, "") else { continue };
        let patterns = granted.iter().filter_map(|Permission { range, .. }| {
            let name = str::from_utf8(&range.key).ok()?.strip_prefix(&start)?;
            let is_prefix = *range == KeyRange::prefix(range.key.clone());
            let is_literal = range.range_end.is_empty() && name != Acl::WILDCARD;
            (!name.is_empty() && (is_prefix || is_literal)).then_some((name, is_prefix, range))
        });
        let everything = KeyRange::prefix(start.clone());
        for (name, is_prefix, range) in patterns.chain([(Acl::WILDCARD, false, &everything)]) {
            let allows = |access: &&Access| key_allows(**access, &|own| merged.allow(own, range));
            let all = if allows(&&Access::All) { &[Access::All] } else { resource.operations() };
            all.iter().filter(allows).for_each(|access| add((resource, name, is_prefix, *access)));
        }
    }
    acls
}

/// The steps that give an ACL to its user, which they do not create. Any of them may be the last.
pub(crate) fn grant_steps(known: &AuthSnapshot, acl: &Acl) -> Result<Vec<AuthCommand>, KafkaError> {
    if !known.enabled {
        let why = "every client has all rights until you run `etcdctl auth enable`";
        return Err(ErrorCode::SECURITY_DISABLED.because(why));
    }
    let (role, permission, mut steps) = (own_role(known, &acl.user)?, encode(acl), Vec::new());
    let granted = known.roles.get(&role).map_or(&[][..], Vec::as_slice);
    if !known.users.get(&acl.user).is_some_and(|user| user.roles.contains(&role)) {
        // What an earlier user of this name has left is not inherited. Deleting the role instead could
        // undo a grant that another broker makes at the same time.
        for Permission { range, .. } in granted.iter().cloned() {
            steps.push(AuthCommand::RoleRevokePermission { role: role.clone(), range });
        }
        steps.push(AuthCommand::RoleAdd { role: role.clone() });
        steps.push(AuthCommand::UserGrantRole { name: acl.user.clone(), role: role.clone() });
    } else if granted.contains(&permission) {
        return Ok(steps);
    }
    steps.push(AuthCommand::RoleGrantPermission { role, permission });
    Ok(steps)
}

/// It is refused if the user would keep the right, or others would lose it.
pub(crate) fn revoke_step(known: &AuthSnapshot, acl: &Acl) -> Result<AuthCommand, KafkaError> {
    let (role, range) = (own_role(known, &acl.user)?, encode(acl).range);
    let mut others = Vec::new();
    for held in known.users.get(&acl.user).into_iter().flat_map(|user| &user.roles) {
        let granted = known.roles.get(held).into_iter().flatten();
        others.extend(granted.filter(|own| *held != role || decode(own).is_none()));
    }
    if to_acls(&acl.user, &others).contains(acl) {
        let Acl { user, name, .. } = acl;
        let why = format!("a role grants {user} this right on {name}: revoke it with etcdctl");
        return Err(ErrorCode::POLICY_VIOLATION.because(why));
    }
    Ok(AuthCommand::RoleRevokePermission { role, range })
}

fn own_role(known: &AuthSnapshot, name: &str) -> Result<String, KafkaError> {
    let role = format!("kafka:{name}");
    match known.users.iter().find(|(other, user)| *other != name && user.roles.contains(&role)) {
        None => Ok(role),
        Some((other, _)) => {
            let why = format!("the role {role} is also granted to {other}: revoke it with etcdctl");
            Err(ErrorCode::POLICY_VIOLATION.because(why))
        }
    }
}

fn roles<'a>(known: &'a AuthSnapshot, user: &'a User) -> impl Iterator<Item = &'a Vec<Permission>> {
    user.roles.iter().filter_map(|role| known.roles.get(role))
}

pub(crate) fn key_of(resource: Resource, name: &str) -> Option<String> {
    match resource {
        Resource::Topic => Some(topic_permission_key(name)),
        Resource::Group => Some(group_permission_key(name)),
        Resource::TransactionalId => Some(format!("synod/topic-transactions/{name}")),
        Resource::Cluster => None,
    }
}

fn encode(acl: &Acl) -> Permission {
    let resource = name_in(&Resource::NAMES, acl.resource);
    let access = name_in(&Access::NAMES, acl.access);
    let pattern = if acl.is_prefix { "prefixed" } else { "literal" };
    let key = format!("{ACL_PREFIX}{resource}/{pattern}/{}/{access}", acl.name);
    Permission { access: Read, range: KeyRange::one(key) }
}

/// The resource, its name, whether that is a prefix, and the operation.
fn decode(Permission { range, .. }: &Permission) -> Option<(Resource, &str, bool, Access)> {
    let key = str::from_utf8(&range.key).ok().filter(|_| range.range_end.is_empty())?;
    let (resource, rest) = key.strip_prefix(ACL_PREFIX)?.split_once('/')?;
    let (rest, access) = rest.rsplit_once('/')?;
    let prefix = rest.strip_prefix("prefixed/");
    Some((
        Resource::NAMES.iter().find(|own| own.1 == resource)?.0,
        prefix.or(rest.strip_prefix("literal/")).filter(|name| !name.is_empty())?,
        prefix.is_some(),
        Access::NAMES.iter().find(|own| own.1 == access)?.0,
    ))
}

fn name_in<T: PartialEq>(names: &[(T, &'static str)], value: T) -> &'static str {
    names.iter().find(|own| own.0 == value).expect("every value has a name").1
}

const ACL_PREFIX: &str = "synod/topic-acls/";

#[cfg(test)]
mod tests {
    use synod_kafka::Resource::{Cluster, Group, Topic};
    use synod_state::auth::{Auth, AuthRefusal, AuthRevision};

    use super::*;

    struct State(Auth);

    impl State {
        fn new() -> Self {
            let mut state = State(Auth::default());
            [ROOT, "ann", "bob"].into_iter().for_each(|name| state.add_user(name));
            state.give_role(ROOT, ROOT);
            state.apply(AuthCommand::Enable { token_key: Default::default() });
            state
        }

        fn known(&self) -> AuthSnapshot {
            AuthSnapshot::of(&self.0)
        }

        fn apply(&mut self, command: AuthCommand) {
            let result = self.0.apply(&command, &mut Default::default());
            assert!(matches!(result, Ok(_) | Err(AuthRefusal::RoleExists)), "{result:?}");
        }

        fn add_user(&mut self, name: &str) {
            self.apply(AuthCommand::UserAdd { name: name.into(), password: None });
        }

        fn give_role(&mut self, name: &str, role: &str) {
            self.apply(AuthCommand::UserGrantRole { name: name.into(), role: role.into() });
        }

        fn let_read(&mut self, range: KeyRange) {
            let permission = Permission { access: Read, range };
            self.apply(AuthCommand::RoleAdd { role: "keys".into() });
            self.apply(AuthCommand::RoleGrantPermission { role: "keys".into(), permission });
            self.give_role("ann", "keys");
        }

        fn grant(&mut self, acl: &Acl) {
            grant_steps(&self.known(), acl).unwrap().into_iter().for_each(|step| self.apply(step));
        }

        fn rights(&self, resource: Resource, name: &str) -> String {
            let who = Identity::User { name: "ann".into(), proved_at: AuthRevision(u64::MAX) };
            let mut all = resource.operations().to_vec();
            all.retain(|access| is_permitted(&self.known(), &who, resource, name, *access));
            format!("{all:?}")
        }
    }

    fn acl(resource: Resource, name: &str, access: Access) -> Acl {
        Acl { resource, name: name.into(), is_prefix: false, user: "ann".into(), access }
    }

    #[test]
    fn acls_allow_only_their_operations_on_their_names() {
        let mut state = State::new();
        let acls = [
            acl(Topic, "ab", Access::Read),
            Acl { is_prefix: true, ..acl(Topic, "a", Access::Write) },
            acl(Group, "*", Access::AlterConfigs),
            acl(Group, "g/all", Access::Read),
        ];
        acls.iter().for_each(|acl| state.grant(acl));
        assert_eq!(state.rights(Topic, "ab"), "[Read, Write, Describe]");
        assert_eq!(state.rights(Topic, "abc"), "[Write, Describe]");
        assert_eq!(state.rights(Topic, "b"), "[]");
        assert_eq!(state.rights(Group, "g"), "[DescribeConfigs, AlterConfigs]");
        assert_eq!(state.rights(Group, "g/all"), "[Read, Describe, DescribeConfigs, AlterConfigs]");
        assert_eq!(list(&state.known()), acls.clone().into());
        state.apply(revoke_step(&state.known(), &acls[1]).unwrap());
        assert_eq!(state.rights(Topic, "ab"), "[Read, Describe]");
    }

    #[test]
    fn reading_all_keys_is_no_acl_and_does_not_combine_with_one() {
        let mut state = State::new();
        state.let_read(KeyRange::prefix("synod/"));
        state.let_read(KeyRange::prefix(encode(&acl(Topic, "t", Access::All)).range.key));
        state.grant(&acl(Topic, "t", Access::Write));
        assert_eq!(state.rights(Topic, "t"), "[Read, Write, Describe, DescribeConfigs]");
        assert_eq!(state.rights(Cluster, "kafka-cluster"), "[]");
        assert!(list(&state.known()).contains(&acl(Topic, "*", Access::Read)));
    }

    #[test]
    fn a_permission_on_a_key_is_listed_but_not_revoked() {
        let mut state = State::new();
        state.let_read(KeyRange::one("synod/topics/t"));
        let acls = [Access::Read, Access::Describe, Access::DescribeConfigs];
        let acls = acls.map(|access| acl(Topic, "t", access));
        assert!(revoke_step(&state.known(), &acls[0]).is_err());
        assert_eq!(list(&state.known()), acls.into());
    }

    #[test]
    fn an_acl_reaches_neither_a_later_user_of_the_name_nor_one_that_shares_the_role() {
        let (mut state, old) = (State::new(), acl(Topic, "old", Access::All));
        let new = acl(Topic, "new", Access::Read);
        state.grant(&old);
        state.apply(AuthCommand::UserDelete { name: "ann".into() });
        state.add_user("ann");
        state.grant(&new);
        assert_eq!(list(&state.known()), [new.clone()].into());
        state.give_role("bob", "kafka:ann");
        assert!(grant_steps(&state.known(), &old).is_err());
        assert!(revoke_step(&state.known(), &new).is_err());
    }
}
