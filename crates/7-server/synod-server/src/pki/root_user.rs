//! Creates the user root and enables authentication, and keeps clients out until then.
//!
//! Each step can be repeated, and several nodes may run them at once. Enabling comes last.

use std::sync::Arc;
use std::time::Duration;

use synod_client::background::LoopStatus;
use synod_client::{ClientError, NodeHandle};
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_node::{Request, RequestError, Response};
use synod_protocol::{Context, Service, Settings};
use synod_s3_server::password_of_secret;
use synod_state::auth::{AuthAnswer, AuthQuestion};
use thiserror::Error;
use tokio::sync::watch;

use super::directory::{Directory, FIRST_TOKEN};
use super::options::has_key_source;
use super::{JoinTokens, PkiError, is_secure};
use crate::settings::{S3_ACCESS_KEY, S3_SECRET_KEY};

/// Open from the start without `--secure` or `--s3-access-key`.
#[derive(Clone)]
pub(crate) struct AuthGate(Option<watch::Receiver<AuthSnapshot>>);

impl AuthGate {
    pub(crate) fn new(given: &Settings, users: &watch::Receiver<AuthSnapshot>) -> Self {
        let needs_users = is_secure(given) || given.value(&S3_ACCESS_KEY).is_some();
        AuthGate(needs_users.then(|| users.clone()))
    }

    /// Waits until this node requires authentication. False if the node ends first.
    pub(crate) async fn opens(self) -> bool {
        let Some(mut users) = self.0 else { return true };
        users.wait_for(|users| users.enabled).await.is_ok()
    }
}

pub(crate) fn enable_authentication(context: &Context) -> Service {
    let Ok(tokens) = context.extensions().get::<JoinTokens>() else {
        return enable_for_s3_key(context);
    };
    let setup = Setup {
        tokens,
        passwords: context.passwords.clone(),
        files: Directory::of(&context.data_directory),
        is_first_node: !has_key_source(&context.settings),
    };
    Service::default().with_internal_loop(context, "root-user", async move {
        let status = LoopStatus::new("root-user");
        while status.record(setup.run().await).is_none() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    })
}

/// The key itself is created afterwards, by a task of the S3 port that waits at the gate.
fn enable_for_s3_key(context: &Context) -> Service {
    let Some(secret) = context.settings.value(&S3_SECRET_KEY) else { return Service::default() };
    let (node, passwords) = (context.node.clone(), context.passwords.clone());
    Service::default().with_internal_loop(context, "root-user", async move {
        let (status, password) = (LoopStatus::new("root-user"), password_of_secret(&secret));
        while status.record(enable_once(&node, &passwords, password).await).is_none() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    })
}

async fn enable_once(
    node: &NodeHandle,
    passwords: &Passwords,
    password: &str,
) -> Result<(), SetupError> {
    if is_enabled(node).await? {
        return Ok(());
    }
    passwords.enable_with_root(password.to_owned()).await.map_err(SetupError::Credentials)
}

async fn is_enabled(node: &NodeHandle) -> Result<bool, RequestError> {
    let (_, status) = node.request(Request::AskAuth(AuthQuestion::Status)).await?;
    Ok(matches!(status, Response::Auth(AuthAnswer::Status { enabled: true, .. })))
}

struct Setup {
    tokens: JoinTokens,
    passwords: Arc<Passwords>,
    files: Directory,
    is_first_node: bool,
}

#[derive(Debug, Error)]
enum SetupError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Store(#[from] ClientError),
    #[error(transparent)]
    File(#[from] PkiError),
    #[error("cannot create root's credentials: {0}")]
    Credentials(synod_api::etcd::Rejection),
}

impl Setup {
    async fn run(&self) -> Result<(), SetupError> {
        if is_enabled(self.tokens.kv.node()).await? {
            return Ok(());
        }
        if self.is_first_node && self.files.read(FIRST_TOKEN)?.is_none() {
            let (token, _) = self.tokens.create(FIRST_TOKEN_TTL).await?;
            self.files.write(FIRST_TOKEN, &format!("{token}\n"))?;
        }
        let password = self.tokens.authority.first_root_password();
        self.passwords.enable_with_root(password).await.map_err(SetupError::Credentials)
    }
}

const FIRST_TOKEN_TTL: Duration = Duration::from_hours(24);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
