//! `etcdserverpb.Auth`. Passwords are hashed before they reach the node, by [`Credentials`].

use std::sync::Arc;

use synod_client::NodeHandle;
use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::auth_server::Auth;
use synod_request::Request as NodeRequest;
use synod_request::auth::{AuthCommand, AuthQuestion, PasswordHash, TokenKey};
use synod_request::kv::KeyRange;
use tonic::{Request, Response, Status};

use super::identity::node_for;
use super::unary::unary_calls;
use crate::etcd::header::header;
use crate::etcd::{Rejection, auth};

/// The operations that need randomness, a clock or much CPU time, which the server provides.
#[tonic::async_trait]
pub trait Credentials: Send + Sync + 'static {
    /// Generates a secret for signing tokens.
    fn new_token_key(&self) -> Result<TokenKey, Rejection>;

    /// Hashes a password for storage.
    async fn hash(&self, password: String) -> Result<PasswordHash, Rejection>;

    /// Verifies a password and issues a token.
    async fn authenticate(&self, name: String, password: String) -> Result<String, Rejection>;

    /// Whether authentication must stay enabled.
    #[doc(hidden)]
    fn is_mandatory(&self) -> bool {
        false
    }
}

/// The gRPC service for users and roles.
#[derive(Clone)]
pub(super) struct AuthService {
    pub node: NodeHandle,
    pub credentials: Arc<dyn Credentials>,
}

/// Generates the methods that return only a header (`changes`) or a list of names (`lists`).
macro_rules! calls {
    (changes { $($change:ident($request:ident) -> $response:ident:
        |$changed:pat_param| $command:expr;)* }
     lists { $($list:ident($ask:ident) -> $answer:ident { $field:ident }:
        |$listed:pat_param| $question:expr;)* }
     $($other:item)*) => {
        #[tonic::async_trait]
        impl Auth for AuthService {
            unary_calls! {
                $($change($request) -> $response:
                    |$changed| NodeRequest::ChangeAuth($command),
                    |reply| Ok(pb::$response { header: header(&auth::done(reply)?) });)*
                $($list($ask) -> $answer: |$listed| NodeRequest::AskAuth($question), |reply| {
                    let (from, $field) = auth::names(reply)?;
                    Ok(pb::$answer { header: header(&from), $field })
                };)*
                auth_status(AuthStatusRequest) -> AuthStatusResponse:
                    |_| NodeRequest::AskAuth(AuthQuestion::Status), auth::status_response;
            }
            $($other)*
        }
    };
}

calls! {
    changes {
        user_delete(AuthUserDeleteRequest) -> AuthUserDeleteResponse:
            |request| AuthCommand::UserDelete { name: request.name };
        user_grant_role(AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse:
            |request| AuthCommand::UserGrantRole { name: request.user, role: request.role };
        user_revoke_role(AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse:
            |request| AuthCommand::UserRevokeRole { name: request.name, role: request.role };
        role_add(AuthRoleAddRequest) -> AuthRoleAddResponse:
            |request| AuthCommand::RoleAdd { role: request.name };
        role_delete(AuthRoleDeleteRequest) -> AuthRoleDeleteResponse:
            |request| AuthCommand::RoleDelete { role: request.role };
        role_grant_permission(AuthRoleGrantPermissionRequest)
            -> AuthRoleGrantPermissionResponse: |request| {
            let permission = auth::permission(request.perm)?;
            AuthCommand::RoleGrantPermission { role: request.name, permission }
        };
        role_revoke_permission(AuthRoleRevokePermissionRequest)
            -> AuthRoleRevokePermissionResponse: |request| {
            let range = KeyRange { key: request.key, range_end: request.range_end };
            AuthCommand::RoleRevokePermission { role: request.role, range }
        };
    }
    lists {
        user_get(AuthUserGetRequest) -> AuthUserGetResponse { roles }:
            |request| AuthQuestion::User { name: request.name };
        user_list(AuthUserListRequest) -> AuthUserListResponse { users }: |_| AuthQuestion::Users;
        role_list(AuthRoleListRequest) -> AuthRoleListResponse { roles }: |_| AuthQuestion::Roles;
    }

    async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> Result<Response<pb::AuthEnableResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let token_key = self.credentials.new_token_key()?;
        let enable = NodeRequest::ChangeAuth(AuthCommand::Enable { token_key });
        let from = auth::done(node.request(enable).await)?;
        Ok(Response::new(pb::AuthEnableResponse { header: header(&from) }))
    }

    async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> Result<Response<pb::AuthDisableResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        if self.credentials.is_mandatory() {
            node.authorize(AuthQuestion::IsRoot).await.map_err(Rejection::from)?;
            let why = "synod: authentication cannot be disabled in a cluster with --secure";
            return Err(Status::failed_precondition(why));
        }
        let from = auth::done(node.request(NodeRequest::ChangeAuth(AuthCommand::Disable)).await)?;
        Ok(Response::new(pb::AuthDisableResponse { header: header(&from) }))
    }

    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        let pb::AuthenticateRequest { name, password } = request.into_inner();
        let token = self.credentials.authenticate(name, password).await?;
        let (from, _) = self.node.request(NodeRequest::Status).await.map_err(Rejection::from)?;
        Ok(Response::new(pb::AuthenticateResponse { header: header(&from), token }))
    }

    async fn user_add(
        &self,
        request: Request<pb::AuthUserAddRequest>,
    ) -> Result<Response<pb::AuthUserAddResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let pb::AuthUserAddRequest { name, password, options, .. } = request.into_inner();
        let password = match options.is_some_and(|options| options.no_password) {
            true => None,
            false => Some(self.credentials.hash(password).await?),
        };
        let add = NodeRequest::ChangeAuth(AuthCommand::UserAdd { name, password });
        let from = auth::done(node.request(add).await)?;
        Ok(Response::new(pb::AuthUserAddResponse { header: header(&from) }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Result<Response<pb::AuthUserChangePasswordResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let pb::AuthUserChangePasswordRequest { name, password, .. } = request.into_inner();
        let password = self.credentials.hash(password).await?;
        let change = NodeRequest::ChangeAuth(AuthCommand::UserChangePassword { name, password });
        let from = auth::done(node.request(change).await)?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header: header(&from) }))
    }

    async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let question = AuthQuestion::Role { role: request.into_inner().role };
        let (from, perm) = auth::permissions(node.request(NodeRequest::AskAuth(question)).await)?;
        Ok(Response::new(pb::AuthRoleGetResponse { header: header(&from), perm }))
    }
}
