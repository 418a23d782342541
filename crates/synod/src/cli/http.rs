//! Plain HTTP, as far as commands need it: one GET, an answer of a bounded size.

use bytes::Bytes;
use hyper::{Request, StatusCode};
use synod::client::{Access, Credentials};
use synod_base::address::host_and_port;
use synod_net::http_client::HttpClient;

use super::output::base64;

/// Status and body of what is at `path` of an endpoint; `None` if nobody answers, or with too much.
pub async fn get(
    endpoint: &str,
    path: &str,
    access: &Access,
    max_bytes: usize,
) -> Option<(StatusCode, Bytes)> {
    ask(endpoint, path, access, None, max_bytes).await.ok()
}

/// The same, as this user if there is one; or why there is no answer.
pub async fn ask(
    endpoint: &str,
    path: &str,
    access: &Access,
    user: Option<&Credentials>,
    max_bytes: usize,
) -> Result<(StatusCode, Bytes), String> {
    let mut get = Request::get(path).header("host", host_and_port(endpoint));
    if let Some(Credentials { user, password }) = user {
        let written = base64(format!("{user}:{password}").as_bytes());
        get = get.header("authorization", format!("Basic {written}"));
    }
    let get = get.body(Bytes::new()).map_err(text)?;
    let response = HttpClient::new(access).fetch(endpoint, get, max_bytes).await.map_err(text)?;
    Ok((response.status(), response.into_body()))
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
