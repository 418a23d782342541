//! Authorizes and serves the requests of sites that dial this one.
//!
//! A link's random ID is a secret of its two ends. Only root and a caller that knows the ID can see, use,
//! replace or remove a link.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use synod_base::Wire;
use synod_net::auth::AuthSnapshot;
use synod_net::response::respond;
use synod_node::Identity;
use synod_protocol::objects::ObjectError;
use synod_redis::Access;
use synod_redis::sites::{Site, SiteError};
use synod_resp::acl::Need;
use synod_resp::commands::printable;
use synod_resp::partition::Permissions;
use synod_resp::sites::{LinkId, SiteRequest, SiteResponse};
use synod_state::auth::Access::ReadWrite;
use tokio::time::timeout;

use crate::message::{CONTENT_TYPE, Call, Reply, read_body, refused, timed_out};
use crate::server::SitesServer;

/// Read-write permission on this key allows a user to link another site to this one.
pub const ACCESS_KEY: &str = "synod/site-access";

pub(crate) async fn serve(State(server): State<Arc<SitesServer>>, request: Request) -> Response {
    let invalid = |why: String| ObjectError::new(StatusCode::BAD_REQUEST, why);
    let answer = async {
        let (who, body) = server.guard.identify(request).await?;
        let permissions = admit(&server.users.borrow(), &who)?;
        server.outside.admit().await?;
        let body = read_body(body).await.map_err(|error| invalid(error.to_string()))?;
        let call = Call::from_bytes(body).map_err(|why| invalid(format!("invalid call: {why}")))?;
        let reply = timeout(CALL_TIMEOUT, execute(&server, permissions, call)).await;
        Ok(respond(
            StatusCode::OK,
            CONTENT_TYPE,
            reply.unwrap_or_else(|_| Err(timed_out())).to_bytes(),
        ))
    };
    answer.await.unwrap_or_else(ObjectError::into_response)
}

/// The caller's permissions on Redis keys; `None` if it is not restricted.
fn admit(users: &AuthSnapshot, who: &Identity) -> Result<Option<Permissions>, ObjectError> {
    let may_link = users.allows(who, ReadWrite, ACCESS_KEY);
    match synod_redis_server::access(users, who) {
        Access::All => Ok(None),
        Access::Some(permissions) if may_link => Ok(Some(permissions)),
        Access::Some(_) => {
            let why =
                format!("the link's user needs read-write permission on the key {ACCESS_KEY}");
            Err(ObjectError::new(StatusCode::FORBIDDEN, why))
        }
        Access::Unauthenticated => {
            Err(ObjectError::new(StatusCode::UNAUTHORIZED, "authentication is required"))
        }
    }
}

async fn execute(
    server: &SitesServer,
    permissions: Option<Permissions>,
    call: Call,
) -> Result<Reply, SiteError> {
    let site = &server.local;
    let Call::Partition { index, own_links, request } = call else {
        return site.partitions().await.map(Reply::PartitionCount);
    };
    let response = match (request, permissions) {
        (SiteRequest::Name(_) | SiteRequest::Progress(_), _) => {
            Err(refused("this request is not allowed over a link"))
        }
        (request, None) => site.call(index, request).await,
        (request, Some(permissions)) => {
            RestrictedCaller { permissions, own_links }.call(site, index, request).await
        }
    };
    response.map(Reply::Partition)
}

/// A user other than root.
struct RestrictedCaller {
    permissions: Permissions,
    own_links: BTreeSet<LinkId>,
}

impl RestrictedCaller {
    async fn call(
        &self,
        site: &dyn Site,
        partition: u32,
        request: SiteRequest,
    ) -> Result<SiteResponse, SiteError> {
        match &request {
            SiteRequest::Declare { prefixes, .. } => self.check_prefixes(prefixes)?,
            SiteRequest::Merge(batch) => {
                self.check_prefixes(&batch.prefixes)?;
                if !batch
                    .changes
                    .iter()
                    .all(|change| self.permissions.has_key(change.db, &change.key, Need::Write))
                {
                    return Err(refused("the link's user may not write a key of the batch"));
                }
            }
            SiteRequest::Link { name, .. } | SiteRequest::Unlink(name) => {
                let SiteResponse::Status(status) =
                    site.call(partition, SiteRequest::Status).await?
                else {
                    return Err(refused("the partition did not report its status"));
                };
                let existing = status.links.iter().find(|end| end.name == *name);
                if existing.is_some_and(|end| !self.own_links.contains(&end.link)) {
                    let own = &status.name;
                    return Err(refused(format!(
                        "site {own} already has another link to a site named {name}; choose another \
                         name, or run `synod sites remove {name}` at {own}"
                    )));
                } else if matches!(request, SiteRequest::Link { .. }) {
                    self.check_prefixes(&status.prefixes)?;
                }
            }
            SiteRequest::Status | SiteRequest::Cursor(_) | SiteRequest::Read { .. } => {}
            _ => return Err(refused("this request needs the root role")),
        }
        let mut response = site.call(partition, request).await?;
        match &mut response {
            SiteResponse::Status(status) => {
                status.links.retain(|end| self.own_links.contains(&end.link));
            }
            SiteResponse::Batch(batch) => self.check_prefixes(&batch.prefixes)?,
            _ => {}
        }
        Ok(response)
    }

    fn check_prefixes(&self, prefixes: &BTreeSet<Bytes>) -> Result<(), SiteError> {
        match prefixes.iter().find(|own| !self.permissions.has_prefix(own, Need::Both)) {
            None => Ok(()),
            Some(prefix) => Err(refused(format!(
                "the link's user needs read-write permission on the prefix synod/redis/{}",
                printable(prefix)
            ))),
        }
    }
}

/// Shorter than the time for which the caller waits.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
