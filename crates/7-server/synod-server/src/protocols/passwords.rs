//! `/synod/v1/passwords`: a POST begins or ends a password rotation, for which etcd's API has no call. A GET
//! lists the users that have two passwords.

use std::io;
use std::sync::Arc;

use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use synod_api::etcd::Rejection;
use synod_api::etcd::service::Credentials;
use synod_base::FormatVersion;
use synod_client::NodeHandle;
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_node::{Request as NodeRequest, RequestError};
use synod_protocol::objects::ObjectError;
use synod_protocol::{ApiGuard, Context, Protocol, Service, Sockets, json_response};
use synod_state::auth::{AuthCommand, AuthQuestion, AuthRefusal};
use synod_tables::Router;
use tokio::sync::watch;

use super::quotas::failed;
use crate::methods::{get, post};

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

struct PasswordApi {
    guard: ApiGuard,
    node: NodeHandle,
    router: Router,
    passwords: Arc<Passwords>,
    users: watch::Receiver<AuthSnapshot>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Change {
    Add { user: String, password: String },
    DropOld { user: String },
}

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let api = Arc::new(PasswordApi {
        guard: ApiGuard::new(context),
        node: context.node.clone(),
        router: context.tables.clone(),
        passwords: context.passwords.clone(),
        users: context.users.clone(),
    });
    let answer = |api: State<Arc<PasswordApi>>, request: Request| async move {
        json_response(api.serve(request).await)
    };
    let routes = axum::Router::new().route("/synod/v1/passwords", get(answer).merge(post(answer)));
    Ok(Service::new(routes.with_state(api)))
}

impl PasswordApi {
    async fn serve(&self, request: Request) -> Result<Value, ObjectError> {
        let is_change = request.method() == Method::POST;
        let (who, body) = self.guard.identify(request).await?;
        let node = self.node.on_behalf_of(who);
        node.authorize(AuthQuestion::IsRoot).await?;
        if !is_change {
            // After this linearizable read, `users` is current.
            node.request(NodeRequest::AskAuth(AuthQuestion::Status)).await?;
            let known = self.users.borrow();
            let rotating = known.users.iter().filter(|(_, user)| user.old_password().is_some());
            return Ok(json!({ "rotating": Vec::from_iter(rotating.map(|(name, _)| name)) }));
        }
        let body = to_bytes(body, MAX_BODY_BYTES).await.unwrap_or_default();
        let command = self.command(&body).await?;
        self.router.require_format(FormatVersion::V5, "password rotation").await.map_err(failed)?;
        match node.request(NodeRequest::ChangeAuth(command)).await {
            Ok(_) => Ok(json!({})),
            Err(RequestError::Forbidden(AuthRefusal::UserNotFound)) => {
                Err(ObjectError::new(StatusCode::NOT_FOUND, "the user does not exist"))
            }
            Err(RequestError::Forbidden(AuthRefusal::InvalidManagement)) => {
                Err(ObjectError::conflict(NOT_ONE_PASSWORD))
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn command(&self, body: &[u8]) -> Result<AuthCommand, ObjectError> {
        let invalid = |why: &str| ObjectError::new(StatusCode::BAD_REQUEST, why);
        let change: Change = serde_json::from_slice(body).map_err(|error| {
            // The parser's message about a value could quote the password.
            let text = error.to_string();
            invalid(if text.starts_with("unknown ") { &text } else { EXPECTED })
        })?;
        match change {
            Change::DropOld { user } => Ok(AuthCommand::UserDropOldPassword { name: user }),
            Change::Add { password, .. } if password.is_empty() => Err(invalid(WRONG_LENGTH)),
            Change::Add { user, password } => match self.passwords.hash(password).await {
                Ok(password) => Ok(AuthCommand::UserAddPassword { name: user, password }),
                Err(Rejection::PasswordTooLong) => Err(invalid(WRONG_LENGTH)),
                Err(_) => Err(RequestError::Overloaded.into()),
            },
        }
    }
}

const MAX_BODY_BYTES: usize = 256 * 1024;
const EXPECTED: &str =
    r#"expected {"add": {"user": U, "password": P}} or {"drop_old": {"user": U}}"#;
const WRONG_LENGTH: &str = "a password must have 1 to 72 bytes";
const NOT_ONE_PASSWORD: &str = "the user already has two passwords, or was created without one; \
    end a rotation with `synod users alter --drop-old-password`";
