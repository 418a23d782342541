//! Plain HTTP, as far as commands need it: one GET, an answer of a bounded size.

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use synod::client::remote::connect;
use synod::client::{Access, Credentials};
use synod_base::address::host_and_port;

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
    let stream = connect(endpoint, access).await.map_err(text)?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(text)?;
    let mut get = Request::get(path).header("host", host_and_port(endpoint));
    if let Some(Credentials { user, password }) = user {
        let written = base64(format!("{user}:{password}").as_bytes());
        get = get.header("authorization", format!("Basic {written}"));
    }
    let get = get.body(Empty::<Bytes>::new()).map_err(text)?;
    let answer = async {
        let answer = sender.send_request(get).await.map_err(text)?;
        let status = answer.status();
        let body = Limited::new(answer.into_body(), max_bytes).collect().await.map_err(text)?;
        Ok((status, body.to_bytes()))
    };
    tokio::pin!(answer);
    tokio::select! {
        answer = &mut answer => answer,
        // It goes on until the answer is there, which may be now.
        _ = connection => answer.await,
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
