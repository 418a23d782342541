//! The `synod doctor` checks that protocols declare, and the routes that list and run them.

use axum::Router;
use axum::extract::Request;
use axum::routing::{MethodRouter, get};
use serde::{Deserialize, Serialize};
use synod_alerts::doctor::Finding;
use synod_protocol::objects::ObjectError;
use synod_protocol::{ApiGuard, Context, json_response};

/// A GET lists a node's checks and needs no user. A GET of `/N` below it runs the one at index N.
pub const CHECKS_PATH: &str = "/synod/v1/doctor";

/// A check that runs in the server when `synod doctor` asks for it.
///
/// Equal findings of several nodes are printed once. `{nodes}` in a finding becomes their count, such as
/// `2 of 3 nodes`, and the text after it may differ between them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Check {
    /// Completes the sentence "Could not check ..".
    pub subject: String,
    /// The user needs read permission on this key.
    pub permission_key: String,
    /// Whether the answer of one node is enough.
    pub is_cluster_wide: bool,
    /// The prefix of the keys that the check depends on. If set, nodes without a leader are not asked, and
    /// an error is reported only if the user can see such keys.
    pub key_prefix: Option<String>,
}

impl Check {
    /// A check that runs on every node, with or without a leader.
    pub fn new(subject: &str, permission_key: &str) -> Self {
        let (subject, permission_key) = (subject.into(), permission_key.into());
        Check { subject, permission_key, is_cluster_wide: false, key_prefix: None }
    }

    /// Adds the check to a server. Call it from a protocol's `start`. `run` must not block its thread.
    pub fn register<F>(
        self,
        context: &Context,
        run: impl FnOnce() -> F + Clone + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<Vec<Finding>, ObjectError>> + Send + 'static,
    {
        let (guard, key) = (ApiGuard::new(context), self.permission_key.clone());
        let route: MethodRouter = get(move |request: Request| async move {
            match guard.admit_reader(request, &key).await {
                Ok(_) => json_response(run().await),
                Err(refusal) => refusal.into_response(),
            }
        });
        context.extensions().push((self, route));
    }
}

pub(super) fn routes(context: &Context) -> Router {
    let all: Vec<(Check, MethodRouter)> = context.extensions().get().unwrap_or_default();
    let (mut routes, mut checks) = (Router::new(), Vec::new());
    for (check, route) in all {
        routes = routes.route(&format!("{CHECKS_PATH}/{}", checks.len()), route);
        checks.push(check);
    }
    routes.route(CHECKS_PATH, get(move || async move { json_response(Ok(checks)) }))
}
