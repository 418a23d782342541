//! Parses and authenticates a request.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::Uri;
use axum::http::request::Parts;
use bytes::Bytes;
use http_body_util::BodyExt;
use synod_api::consul::services::Agent;
use synod_api::consul::store::MAX_VALUE_BYTES;
use synod_api::consul::{ApiError, Endpoint, Query, ensure_default_tenancy};
use synod_api::etcd::service::Sender;
use synod_client::NodeHandle;
use synod_net::auth::logins::basic;
use synod_net::auth::pages::authorize;
use synod_net::port::ClientIp;
use synod_node::Identity;
use synod_state::auth::{Access, Permission};
use synod_state::kv::KeyRange;
use tokio::time::timeout;

use super::Consul;
use crate::protocols::readable::Readable;

pub(super) struct Call {
    /// On behalf of who asks.
    pub node: NodeHandle,
    pub who: Identity,
    pub agent: Arc<Agent>,
    pub caller: Option<ClientIp>,
    pub uri: Uri,
    pub query: Query,
    pub body: Bytes,
}

impl Call {
    /// Refuses who is no user, where users are asked for.
    pub(super) async fn read(
        consul: &Consul,
        endpoint: &Endpoint,
        request: Request,
    ) -> Result<Call, ApiError> {
        let (mut parts, body) = request.into_parts();
        let query =
            Query::parse(parts.uri.query().unwrap_or_default(), &consul.directory.datacenter)?;
        query.check_supported_by(endpoint)?;
        for value in TENANCY_HEADERS.iter().filter_map(|name| parts.headers.get(*name)) {
            ensure_default_tenancy(&[&String::from_utf8_lossy(value.as_bytes())])?;
        }
        let written = password_as_token(&parts, &query);
        // Otherwise the request would run with the rights of its certificate.
        if written.is_none()
            && !query.text("token").is_empty()
            && consul.passwords.is_auth_enabled()
        {
            return Err(ApiError::new(
                403,
                "ACL not found: the parameter token must be NAME:PASSWORD",
            ));
        }
        if let Some(sender) = parts.extensions.get_mut::<Sender>()
            && written.is_some()
            && consul.passwords.is_auth_enabled()
        {
            // It overrides a certificate, and the authenticator may have mistaken it for a token.
            *sender = Sender(Ok(Identity::Nobody));
        }
        let written = written.or_else(|| basic(&parts.headers));
        let who = consul.logins.who(&parts.extensions, written).await?;
        let node = consul.kv.node().on_behalf_of(who.clone());
        let agent = consul.directory.agent(&node).await?;
        let limit_bytes = match endpoint {
            Endpoint::Kv(_) => MAX_VALUE_BYTES,
            // Room for the largest value in base64.
            Endpoint::Txn => 2 * MAX_VALUE_BYTES,
            _ => MAX_DEFINITION_BYTES,
        };
        let body = timeout(BODY_TIMEOUT, read_body(body, limit_bytes)).await;
        let body = body.map_err(|_| ApiError::new(408, "Timed out reading the request body"))??;
        let caller = parts.extensions.get().copied();
        Ok(Call { node, who, agent, caller, uri: parts.uri, query, body })
    }

    /// Refuses unless who asks may do this.
    pub(super) async fn may(&self, access: Access, range: KeyRange) -> Result<(), ApiError> {
        Ok(authorize(&self.node, Permission { access, range }).await?)
    }
}

impl Consul {
    /// The filter for a list of these keys; `None` if the caller may read all of them.
    pub(super) async fn filter(
        &self,
        call: &Call,
        list: KeyRange,
    ) -> Result<Option<Readable>, ApiError> {
        match call.may(Access::Read, list.clone()).await {
            Ok(()) => Ok(None),
            Err(refusal) if refusal.status == 403 => {
                Readable::part_of(&list, &self.users.borrow(), &call.who).map(Some).ok_or(refusal)
            }
            Err(error) => Err(error),
        }
    }
}

/// Reads to the end, and discards what exceeds the limit. A client that is still sending when the
/// connection closes sees a reset instead of the refusal, and would not know to split its value.
async fn read_body(mut body: Body, limit_bytes: usize) -> Result<Bytes, ApiError> {
    let (mut kept, mut total_bytes) = (Vec::new(), 0_usize);
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|why| ApiError::bad_request(format!("Cannot read the body: {why}")))?;
        let Some(data) = frame.data_ref() else { continue };
        total_bytes = total_bytes.saturating_add(data.len());
        if total_bytes <= limit_bytes {
            kept.extend_from_slice(data);
        }
    }
    if total_bytes > limit_bytes {
        return Err(ApiError::body_too_large(total_bytes, limit_bytes));
    }
    Ok(kept.into())
}

/// `NAME:PASSWORD`, in any of the places where Consul's clients send their token.
fn password_as_token(request: &Parts, query: &Query) -> Option<(String, String)> {
    let header = |name| std::str::from_utf8(request.headers.get(name)?.as_bytes()).ok();
    let bearer = header("authorization").and_then(|value| value.strip_prefix("Bearer "));
    let tokens = [header("x-consul-token"), bearer, query.get("token")];
    let (name, password) = tokens.into_iter().flatten().find_map(|token| token.split_once(':'))?;
    Some((name.to_owned(), password.to_owned()))
}

const TENANCY_HEADERS: [&str; 2] = ["x-consul-namespace", "x-consul-partition"];
const MAX_DEFINITION_BYTES: usize = 128 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
