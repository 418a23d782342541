//! The calls of the administration API for shards.

use std::time::Duration;

use hyper::Method;
use synod::server::protocol::sql::{ACCESS_KEY, SqlStatus};
use synod_mysql_server::{
    API_PATH, Change, Changed, EXPLAIN_PATH, Explanation, FullStatus, PLAN_PATH, PlanRequest,
    Proposal, TRAFFIC_PATH, Traffic,
};

use crate::cli::admin_api::{Api, Resource};
use crate::cli::failure::Failure;

impl Api {
    pub async fn status(&self) -> Result<SqlStatus, String> {
        self.read(&SQL).await
    }

    pub async fn full_status(&self) -> Result<FullStatus, String> {
        self.read(&SQL).await
    }

    pub async fn explain(&self, statement: String) -> Result<Explanation, Failure> {
        self.call(&SQL, Method::POST, EXPLAIN_PATH, statement.into()).await.map_err(Failure::Failed)
    }

    pub async fn traffic(&self) -> Result<Traffic, String> {
        self.read(&Resource { path: TRAFFIC_PATH, read_key: "", ..SQL }).await
    }

    pub async fn plan(mut self, request: &PlanRequest) -> Result<Proposal, Failure> {
        self.timeout = self.timeout.saturating_add(SQL.change_timeout);
        let body = serde_json::json!(request).to_string().into();
        self.call(&SQL, Method::POST, PLAN_PATH, body).await.map_err(Failure::Failed)
    }

    pub async fn change(&self, change: Change) -> Result<Changed, Failure> {
        self.apply(&SQL, serde_json::json!(change)).await
    }
}

const SQL: Resource = Resource {
    path: API_PATH,
    read_key: ACCESS_KEY,
    status_command: "synod sql status",
    // The node connects to shards, and must have time to report one that does not answer.
    change_timeout: Duration::from_secs(30),
};
