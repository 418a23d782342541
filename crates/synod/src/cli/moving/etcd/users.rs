//! [`Users`]: etcd's users and roles. Only a snapshot has the hashes of their passwords.

use synod_proto::etcdserverpb as pb;
use synod_state::auth::{AuthCommand, ROOT};

use super::source::{Etcd, EtcdError, call, has_code};
use super::target::Synod;
use crate::cli::{Failure, output};

#[derive(Default)]
pub(super) struct Users {
    /// Their revision, and whether etcd requires a login.
    state: Option<(u64, bool)>,
    pub commands: Vec<AuthCommand>,
}

impl Users {
    /// Fails if they would give anyone a right that neither side has granted.
    pub async fn read(etcd: &Etcd, synod: &Synod) -> Result<Users, EtcdError> {
        let users: pb::AuthUserListResponse = etcd.call(USERS_PATH, vec![]).await?;
        let roles: pb::AuthRoleListResponse = etcd.call(ROLES_PATH, vec![]).await?;
        if users.users.is_empty() && roles.roles.is_empty() {
            return Ok(Users::default());
        }
        let is_enabled = synod.check_protection(etcd).await?;
        if !is_enabled && synod.remote.is_auth_enabled().await.map_err(Failure::from)? {
            eprintln!("etcd's users are not copied, because anyone could have created them");
            return Ok(Users::default());
        }
        let own: pb::AuthRoleListResponse =
            call(&synod.remote, ROLES_PATH, vec![]).await.map_err(Failure::from)?;
        if let Some(role) = own.roles.iter().find(|own| *own != ROOT && roles.roles.contains(own)) {
            let why = format!("both sides have the role {}; delete Synod's", output::plain(role));
            return Err(Failure::Failed(why).into());
        }
        let (revision, commands) = etcd.snapshot().await?.users().map_err(Failure::from)?;
        Ok(Users { state: Some((revision, is_enabled)), commands })
    }

    pub async fn are_current(&self, etcd: &Etcd) -> Result<bool, EtcdError> {
        match etcd.call::<pb::AuthStatusResponse>("/etcdserverpb.Auth/AuthStatus", vec![]).await {
            // etcd 3.4 cannot tell.
            Err(EtcdError::Request(error)) if has_code(&error, "Unimplemented") => Ok(false),
            status => status.map(|now| self.state == Some((now.auth_revision, now.enabled))),
        }
    }
}

const USERS_PATH: &str = "/etcdserverpb.Auth/UserList";
const ROLES_PATH: &str = "/etcdserverpb.Auth/RoleList";
