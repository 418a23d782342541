//! [`TokenIssuer`]: a node checks users against the permissions of jobs.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::post;
use synod_api::etcd::Rejection;
use synod_api::etcd::common_name::CommonName;
use synod_api::etcd::service::is_grpc;
use synod_base::Wire;
use synod_client::{ClientError, Consistency, Embedded, Kv, NodeHandle, RequestError};
use synod_jobs::JobSpec;
use synod_jobs::cluster::names::{JobKey, PREFIX, WORKERS};
use synod_jobs::cluster::records::decode;
use synod_jobs::cluster::{JobId, JobRecord};
use synod_net::auth::Passwords;
use synod_net::auth::logins::{Logins, basic};
use synod_net::auth::pages::authorize;
use synod_net::grpc_frames::{read_message, respond_with};
use synod_net::response::not_found;
use synod_state::auth::{Access, Identity, Permission};
use synod_state::kv::{KeyRange, RangeRequest};
use tonic::Status;

use super::call::{AccessError, CALL_PATH, Call, Tokens, Visitor};
use crate::permissions::needed_for;

/// Gives the tokens of jobs to the users who have their permissions. Cheap to clone.
#[derive(Clone)]
pub struct TokenIssuer {
    pub(crate) node: NodeHandle,
    passwords: Arc<Passwords>,
    logins: Logins,
}

impl TokenIssuer {
    /// For the users of this node.
    pub fn new(node: NodeHandle, passwords: Arc<Passwords>) -> Self {
        TokenIssuer { node, logins: Logins::new(passwords.clone()), passwords }
    }

    pub(crate) fn routes(self) -> Router {
        Router::new().route(CALL_PATH, post(answer)).with_state(self)
    }

    pub(super) async fn token(&self, job: &JobId) -> Result<String, AccessError> {
        Ok(self.passwords.secret_for(&format!("job {job}")).await?)
    }

    /// The sender of a request, if it may read the records of workers, as every user of jobs may.
    pub(super) async fn identify(&self, request: &Parts) -> Result<NodeHandle, RequestError> {
        let who = self.logins.who(&request.extensions, basic(&request.headers)).await?;
        self.admit(who, WORKERS).await
    }

    async fn admit(&self, who: Identity, prefix: &'static str) -> Result<NodeHandle, RequestError> {
        let user = self.node.on_behalf_of(who);
        if self.passwords.is_auth_enabled() {
            authorize(&user, Permission { access: Access::Read, range: KeyRange::prefix(prefix) })
                .await?;
        }
        Ok(user)
    }

    /// The tokens of the jobs whose permissions all these users have.
    pub(super) async fn tokens(
        &self,
        users: &[NodeHandle],
        jobs: &[JobId],
    ) -> Result<Tokens, AccessError> {
        let mut tokens = Vec::new();
        for job in jobs {
            let token = self.token(job).await?;
            let is_permitted = token.is_empty() || self.are_permitted(users, job).await?;
            tokens.push(is_permitted.then_some(token));
        }
        Ok(tokens)
    }

    async fn are_permitted(&self, users: &[NodeHandle], job: &JobId) -> Result<bool, AccessError> {
        let Some(record) = self.record(job).await? else { return Ok(false) };
        let mut needed = needed_for(&record.spec);
        // Others may read a team's records, so only write access identifies the owner.
        let access = if job.split_team().0.is_some() { Access::ReadWrite } else { Access::Read };
        needed.push(Permission { access, range: KeyRange::prefix(job.prefix()) });
        for user in users {
            if !has_all(user, needed.clone()).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// It needs a leader only for a job that this node has not seen.
    async fn record(&self, job: &JobId) -> Result<Option<JobRecord>, ClientError> {
        let kv = Embedded::new(self.node.clone());
        for consistency in [Consistency::Serializable, Consistency::Linearizable] {
            let request = RangeRequest {
                range: KeyRange::one(job.key(JobKey::Record)),
                ..Default::default()
            };
            if let Some(found) = kv.range(request, consistency).await?.1.kvs.first() {
                return Ok(decode(&found.value));
            }
        }
        Ok(None)
    }

    async fn serve(&self, sender: NodeHandle, call: Call) -> Result<Tokens, AccessError> {
        let mut users = vec![sender];
        if let Some(visitor) = call.visitor.filter(|_| self.passwords.is_auth_enabled()) {
            let who = match visitor {
                Visitor::Anonymous => Identity::Nobody,
                Visitor::Password { name, password } => self.logins.log_in(name, password).await?,
                Visitor::Certificate(name) => CommonName::any(name.into()).identity(),
                Visitor::IssuedCertificate { name, generation } => {
                    CommonName { name: name.into(), generation: Some(generation) }.identity()
                }
            };
            // A call without jobs asks whether the visitor may see a page with all of them.
            users.push(self.admit(who, if call.jobs.is_empty() { PREFIX } else { WORKERS }).await?);
        }
        let jobs: Option<Vec<JobId>> = call.jobs.iter().map(|job| job.parse().ok()).collect();
        self.tokens(&users, &jobs.ok_or(AccessError::Denied)?).await
    }
}

/// Whether the user behind `user` may access all inputs and outputs of a job.
pub async fn has_job_permissions(user: &NodeHandle, spec: &JobSpec) -> Result<bool, RequestError> {
    has_all(user, needed_for(spec)).await
}

/// Those of the jobs whose records the user behind `user` may read.
pub(super) async fn readable_jobs(
    user: &NodeHandle,
    jobs: Vec<JobId>,
) -> Result<BTreeSet<JobId>, RequestError> {
    let read =
        |prefix: String| vec![Permission { access: Access::Read, range: KeyRange::prefix(prefix) }];
    let reads_all = has_all(user, read(PREFIX.into())).await?;
    let mut readable = BTreeSet::new();
    for job in jobs {
        if reads_all || has_all(user, read(job.prefix())).await? {
            readable.insert(job);
        }
    }
    Ok(readable)
}

async fn has_all(user: &NodeHandle, needed: Vec<Permission>) -> Result<bool, RequestError> {
    for permission in needed {
        match authorize(user, permission).await {
            Err(RequestError::Forbidden(_)) => return Ok(false),
            result => result?,
        }
    }
    Ok(true)
}

async fn answer(State(issuer): State<TokenIssuer>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    if !is_grpc(&parts.headers) {
        return not_found(parts.headers).await;
    }
    let sender = match issuer.identify(&parts).await {
        Ok(sender) => sender,
        // With etcd's messages, the client knows when to log in again.
        Err(error) => return Status::from(Rejection::from(error)).into_http(),
    };
    let Some(call) = read_message(body, MAX_CALL_BYTES).await else {
        return Status::invalid_argument("the call is malformed or too large").into_http();
    };
    let tokens = issuer.serve(sender, call).await;
    respond_with(futures_util::stream::iter([tokens.to_bytes()]))
}

/// Enough for the jobs of one status page.
const MAX_CALL_BYTES: usize = 64 * 1024;
