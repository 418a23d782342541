//! Calls an administration API on the first node that can answer.
//!
//! A change goes to another node only if it is known not to have been applied, or is safe to repeat.

use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use synod::client::Access;
use synod_base::address;
use synod_net::http_client::{HttpClient, HttpError};
use tokio::time::timeout;

use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::http;
use crate::cli::output::plain;

/// A route whose GET returns a status, and whose POST applies a change.
pub struct Resource<'a> {
    pub path: &'a str,
    /// The key on which a GET needs read permission; empty if no such permission helps.
    pub read_key: &'a str,
    pub status_command: &'static str,
    /// Added to `--timeout` for a change.
    pub change_timeout: Duration,
}

pub struct Api {
    pub endpoints: Vec<String>,
    pub access: Access,
    pub timeout: Duration,
}

impl Api {
    pub fn new(cluster: &Cluster) -> Result<Api, Failure> {
        // Validates the endpoints as the other commands do.
        cluster.connect()?;
        let endpoints = address::endpoints(&cluster.endpoints);
        Ok(Api { endpoints, access: cluster.access.read()?, timeout: cluster.timeout })
    }

    pub async fn read<T: DeserializeOwned>(&self, resource: &Resource<'_>) -> Result<T, String> {
        self.call(resource, Method::GET, resource.path, Bytes::new()).await
    }

    pub async fn apply<T: DeserializeOwned>(
        &self,
        resource: &Resource<'_>,
        change: Value,
    ) -> Result<T, Failure> {
        let body = change.to_string().into();
        self.call(resource, Method::POST, resource.path, body).await.map_err(Failure::Failed)
    }

    pub async fn call<T: DeserializeOwned>(
        &self,
        resource: &Resource<'_>,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<T, String> {
        let is_change = method == Method::POST && path == resource.path;
        let response = self.send(is_change.then_some(resource), method, path, body).await?;
        decode(resource, response.status(), response.body(), is_change)
    }

    /// Returns the first response other than 503. `changed` is `None` if the request is safe to repeat.
    pub async fn send(
        &self,
        changed: Option<&Resource<'_>>,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Response<Bytes>, String> {
        let limit =
            self.timeout.saturating_add(changed.map(|own| own.change_timeout).unwrap_or_default());
        let (client, mut last) = (HttpClient::new(&self.access), Err(String::new()));
        for endpoint in &self.endpoints {
            let request = http::request(endpoint, path, self.access.credentials.as_ref());
            let request =
                request.method(&method).body(body.clone()).map_err(|error| error.to_string())?;
            let response = match timeout(limit, client.fetch(endpoint, request, MAX_BYTES)).await {
                Ok(Err(HttpError::Connect(error))) => {
                    last = Err(format!(
                        "cannot reach {endpoint}: {error}; start a node with `synod up`, or see --endpoints"
                    ));
                    continue;
                }
                Ok(response) => response.map_err(|error| error.to_string()),
                Err(_) => Err("request timed out".into()),
            };
            match (response, changed) {
                (Ok(response), _) if response.status() == StatusCode::SERVICE_UNAVAILABLE => {
                    last = Ok(response)
                }
                (Ok(response), _) => return Ok(response),
                (Err(why), Some(resource)) => {
                    return Err(format!(
                        "{endpoint}: {why}; the change may have been applied, see `{}`",
                        resource.status_command
                    ));
                }
                (Err(why), None) => last = Err(format!("{endpoint}: {why}")),
            }
        }
        last
    }
}

fn decode<T: DeserializeOwned>(
    resource: &Resource<'_>,
    status: StatusCode,
    body: &[u8],
    is_change: bool,
) -> Result<T, String> {
    let unexpected = || {
        format!("unexpected response ({status}); check that the node runs this version of Synod")
    };
    if status == StatusCode::OK {
        return serde_json::from_slice(body).map_err(|_| unexpected());
    }
    let answer: Value = serde_json::from_slice(body).unwrap_or_default();
    let error = plain(answer["error"].as_str().ok_or_else(unexpected)?);
    Err(match status {
        StatusCode::UNAUTHORIZED => format!("{error}; see --user"),
        StatusCode::FORBIDDEN if is_change || resource.read_key.is_empty() => {
            format!("{error}; this needs the root role")
        }
        StatusCode::FORBIDDEN => {
            format!("{error}; this needs read permission on the key {}", resource.read_key)
        }
        _ => error,
    })
}

const MAX_BYTES: usize = 64 * 1024 * 1024;
