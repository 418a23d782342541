//! A team's role and its first user, who has the team's name.

use futures_util::future::try_join_all;
use synod_base::teams::{self, KINDS, owner_of_key};
use synod_node::{Request, RequestError};
use synod_state::auth::{Access, AuthCommand, AuthQuestion, AuthRefusal, PasswordHash, Permission};
use synod_state::kv::KeyRange;
use synod_tables::{CATALOG_PREFIX, QUEUE_PREFIX};

use super::Teams;

impl Teams {
    /// Says why a new team cannot get its user and role, if it cannot.
    pub(super) async fn obstacle_to_members(
        &self,
        team: &str,
    ) -> Result<Option<String>, RequestError> {
        self.catch_up_users().await?;
        let (known, role) = (self.users.borrow(), teams::role(team));
        Ok(if !known.enabled {
            Some("every client has full access until you run `synod auth enable`".into())
        } else if known.users.contains_key(team) {
            Some(format!("a user is already named {team}"))
        } else {
            known.roles.contains_key(&role).then(|| format!("the role {role} already exists"))
        })
    }

    /// Whether the team's role exists. A restore without users and roles leaves teams that have none.
    pub(super) async fn has_role(&self, team: &str) -> Result<bool, RequestError> {
        self.catch_up_users().await?;
        let (known, marker) = (self.users.borrow(), KeyRange::one(teams::member_key(team)));
        let mut rights = known.roles.get(&teams::role(team)).into_iter().flatten();
        Ok(rights.any(|right| right.range == marker))
    }

    pub(super) async fn add_members(
        &self,
        team: &str,
        password: PasswordHash,
    ) -> Result<(), RequestError> {
        let role = teams::role(team);
        self.change(AuthCommand::RoleAdd { role: role.clone() }).await?;
        let grant = |permission| {
            self.change(AuthCommand::RoleGrantPermission { role: role.clone(), permission })
        };
        try_join_all(Vec::from_iter(rights(team).map(grant))).await?;
        self.change(AuthCommand::UserAdd { name: team.into(), password: Some(password) }).await?;
        self.change(AuthCommand::UserGrantRole { name: team.into(), role }).await
    }

    /// The commands that end all access to a team's objects. Its other members only lose the role.
    pub(super) async fn revocations(&self, team: &str) -> Result<Vec<AuthCommand>, RequestError> {
        self.catch_up_users().await?;
        let (known, own_role) = (self.users.borrow(), teams::role(team));
        let mut commands = Vec::new();
        // A user without roles is what an interrupted creation leaves.
        if known
            .users
            .get(team)
            .is_some_and(|user| user.roles.is_empty() || user.roles.contains(&own_role))
        {
            commands.push(AuthCommand::UserDelete { name: team.into() });
        }
        // The ACL rules of the team's first user go with that user.
        let rules = format!("redis:{team}");
        let mut holders = known.users.iter().filter(|(_, user)| user.roles.contains(&rules));
        let ends_rules = holders.all(|(name, _)| name == team && !commands.is_empty());
        for (role, permissions) in &known.roles {
            if *role == own_role || (*role == rules && ends_rules) {
                commands.push(AuthCommand::RoleDelete { role: role.clone() });
                continue;
            }
            for Permission { range, .. } in
                permissions.iter().filter(|granted| is_within(team, &granted.range))
            {
                commands.push(AuthCommand::RoleRevokePermission {
                    role: role.clone(),
                    range: range.clone(),
                });
            }
        }
        Ok(commands)
    }

    /// Another node may be doing the same.
    pub(super) async fn revoke(&self, command: AuthCommand) -> Result<(), RequestError> {
        use AuthRefusal::{PermissionNotGranted, RoleNotFound, UserNotFound};
        match self.change(command).await {
            Err(RequestError::Forbidden(UserNotFound | RoleNotFound | PermissionNotGranted)) => {
                Ok(())
            }
            result => result,
        }
    }

    async fn change(&self, command: AuthCommand) -> Result<(), RequestError> {
        self.kv.node().request(Request::ChangeAuth(command)).await.map(drop)
    }

    /// After this linearizable read, `users` is current.
    async fn catch_up_users(&self) -> Result<(), RequestError> {
        self.kv.node().request(Request::AskAuth(AuthQuestion::Status)).await.map(drop)
    }
}

fn rights(team: &str) -> impl Iterator<Item = Permission> {
    let write = KINDS.into_iter().filter(|kind| kind.is_granted).map(move |kind| Permission {
        access: Access::ReadWrite,
        range: KeyRange::prefix(kind.keys_of(team)),
    });
    let read = [
        KeyRange::one(teams::member_key(team)),
        // A change of a queue's partitions is conditional on their record in the catalog.
        KeyRange::prefix(format!("{CATALOG_PREFIX}{QUEUE_PREFIX}{}", teams::prefix(team))),
        // Those who wait for a job or list Consul's nodes read these.
        KeyRange::prefix(synod_jobs::cluster::names::WORKERS),
        synod_registry::keys::of_service(synod_api::consul::services::NODES),
    ];
    write.chain(read.map(|range| Permission { access: Access::Read, range }))
}

/// Whether a grant concerns only this team's objects.
fn is_within(team: &str, range: &KeyRange) -> bool {
    // A Kafka ACL is one key, which goes on with the kind, the pattern and the name.
    if let Some(acl) = range.key.strip_prefix(b"synod/topic-acls/") {
        return acl.splitn(3, |byte| *byte == b'/').nth(2).and_then(teams::owner) == Some(team);
    }
    let ends_within = |prefix: KeyRange| {
        prefix.contains(&range.key)
            && range.range_end[..] != [0]
            && range.range_end <= prefix.range_end
    };
    owner_of_key(&range.key) == Some(team)
        && KINDS.iter().any(|kind| ends_within(KeyRange::prefix(kind.keys_of(team))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_grants_on_nothing_but_the_teams_objects_end_with_it() {
        let to = |end: &'static str| KeyRange { key: "shop--a".into(), range_end: end.into() };
        for own in [
            KeyRange::prefix("shop--"),
            KeyRange::one("synod/topics/shop--a"),
            KeyRange::one("synod/topic-acls/topic/literal/shop--a/read"),
            to("shop--z"),
        ] {
            assert!(is_within("shop", &own), "{own:?}");
        }
        for other in
            [KeyRange::prefix("shop-"), KeyRange::one("synod/topics/blog--a"), to("t"), to("\0")]
        {
            assert!(!is_within("shop", &other), "{other:?}");
        }
    }
}
