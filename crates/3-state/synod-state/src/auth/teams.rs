//! Which team a user belongs to. Membership is a role, so it changes and is replicated like any right.

use synod_base::teams::{MEMBER_KEY_PREFIX, ROLE_PREFIX};

use super::{Access, Auth, Identity};
use crate::kv::KeyRange;

impl Auth {
    /// The team of a client that is logged in. A user with the roles of several teams belongs to the first
    /// by name. Nobody has a team while authentication is disabled.
    #[must_use]
    pub fn team_of(&self, identity: &Identity) -> Option<&str> {
        let Identity::User { name, .. } = identity else { return None };
        let user = self.user(name).filter(|_| self.is_enabled())?;
        let team = user.roles.iter().find_map(|role| self.team_with_role(role))?;
        self.check_known(identity).is_ok().then_some(team)
    }

    /// Whether a client may read the history of a team's keys from before the team was created. Its right
    /// must extend beyond the team's prefix, because a right within it ends with each owner.
    #[must_use]
    pub fn reads_earlier_owners(&self, identity: &Identity, team: &str) -> bool {
        self.check(identity, Access::Read, &KeyRange::prefix(team.to_owned())).is_ok()
    }

    fn team_with_role<'a>(&self, role: &'a str) -> Option<&'a str> {
        let team = role.strip_prefix(ROLE_PREFIX)?;
        let mut keys = self.roles().get(role)?.iter().map(|granted| &granted.range.key);
        keys.any(|key| key.strip_prefix(MEMBER_KEY_PREFIX.as_bytes()) == Some(team.as_bytes()))
            .then_some(team)
    }
}
