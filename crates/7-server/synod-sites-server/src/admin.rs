//! The JSON routes on the client port that `synod sites` calls.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use synod_protocol::json_response;
use synod_protocol::objects::ObjectError;
use synod_protocol::sites::SITE_KEY;
use synod_redis::sites::SiteError;
use synod_resp::sites::LOCAL_CONDITIONS_SUFFIX;

use crate::peer::Peer;
use crate::server::SitesServer;

/// A GET returns the site's report, and a POST applies a [`Change`].
pub const API_PATH: &str = "/synod/v1/sites";

/// A request of the administration API. One that was interrupted is completed by repeating it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Change {
    Init {
        name: String,
        prefixes: Vec<String>,
        partitions: Option<u32>,
        /// Under these prefixes, conditions such as `NX` are allowed, and hold per site.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        local_conditions: bool,
    },
    /// With a name, this cluster is initialized first.
    Link {
        peer: Peer,
        name: Option<String>,
    },
    Remove {
        name: String,
    },
}

/// The result of a [`Change`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Changed {
    /// The site that was initialized, linked or removed.
    pub site: String,
    /// What else the operator needs to know, one line each.
    pub notes: Vec<String>,
}

pub(crate) async fn report(State(server): State<Arc<SitesServer>>, request: Request) -> Response {
    let answer = async {
        server.guard.admit_reader(request, SITE_KEY).await?;
        server.full_report().await
    };
    json_response(answer.await)
}

pub(crate) async fn change(State(server): State<Arc<SitesServer>>, request: Request) -> Response {
    let answer = async {
        let body = server.guard.admit_root(request).await?;
        let change = serde_json::from_slice(&body)
            .map_err(|error| ObjectError::new(StatusCode::BAD_REQUEST, error.to_string()))?;
        let changed = match change {
            Change::Init { name, mut prefixes, partitions, local_conditions } => {
                if local_conditions {
                    let marked =
                        prefixes.iter().map(|own| format!("{own}{LOCAL_CONDITIONS_SUFFIX}"));
                    prefixes.extend(Vec::from_iter(marked));
                }
                server.init(name, prefixes, partitions).boxed()
            }
            Change::Link { peer, name } => {
                server.outside.admit().await?;
                server.link(peer, name).boxed()
            }
            Change::Remove { name } => server.remove(name).boxed(),
        };
        changed.await.map_err(http_error)
    };
    answer.await.map_or_else(ObjectError::into_partial_response, |done| json_response(Ok(done)))
}

pub(crate) fn http_error(error: SiteError) -> ObjectError {
    match error {
        SiteError::Unavailable(why) => ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, why),
        SiteError::Refused(why) => ObjectError::conflict(why),
    }
}
