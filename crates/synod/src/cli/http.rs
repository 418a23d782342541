//! Plain HTTP, as far as commands need it: one GET, an answer of a bounded size.

use bytes::Bytes;
use hyper::http::request::Builder;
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
    let get = request(endpoint, path, user).body(Bytes::new()).map_err(text)?;
    let response = HttpClient::new(access).fetch(endpoint, get, max_bytes).await.map_err(text)?;
    Ok((response.status(), response.into_body()))
}

/// Begins a GET request, as this user if there is one.
pub fn request(endpoint: &str, path: &str, user: Option<&Credentials>) -> Builder {
    let request = Request::get(path).header("host", host_and_port(endpoint));
    let Some(Credentials { user, password }) = user else { return request };
    let encoded = base64(format!("{user}:{password}").as_bytes());
    request.header("authorization", format!("Basic {encoded}"))
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
