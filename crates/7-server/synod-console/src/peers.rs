//! How the members are. This node knows that of itself; the others are asked for their metrics, which takes
//! neither a leader nor a user.

use std::io;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::http::header::{CONNECTION, HOST};
use futures_util::future::join_all;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use synod_base::address::host_and_port;
use synod_client::Access;
use synod_client::remote::connect;
use synod_node::Member;
use tokio::time::timeout;

use super::visit::Visit;

/// What a member says of itself.
pub(super) struct Vitals {
    pub has_leader: bool,
    pub is_full: bool,
    pub revision: u64,
    pub disk_bytes: u64,
}

/// Each member by name, with what it says or why it does not.
pub(super) async fn ask_all(visit: &Visit) -> Vec<(&Member, io::Result<Vitals>)> {
    let asked = visit.members.iter().map(async |member| (member, ask(visit, member).await));
    let mut all = join_all(asked).await;
    all.sort_by_key(|(member, _)| &member.name);
    all
}

async fn ask(visit: &Visit, member: &Member) -> io::Result<Vitals> {
    let Visit { header, status, .. } = visit;
    if member.id == header.member {
        return Ok(Vitals {
            has_leader: visit.is_current,
            is_full: status.disk_full || status.stored_bytes > status.quota_bytes,
            revision: header.revision.0.unsigned_abs(),
            disk_bytes: status.disk_bytes,
        });
    }
    let url = member
        .client_urls
        .first()
        .ok_or_else(|| io::Error::other("the member has never started"))?;
    if visit.console.client_urls.contains(url) {
        // `localhost` of another machine, say: this node would answer in its place.
        return Err(io::Error::other("the member advertises the same client URL as this node"));
    }
    let metrics = timeout(PATIENCE, metrics(url, &visit.console.access)).await??;
    let gauge = |name: &str| {
        let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<u64>().ok();
        metrics
            .lines()
            .find_map(value)
            .ok_or_else(|| io::Error::other("the server at that address is not a Synod node"))
    };
    let is_over_quota =
        gauge("etcd_mvcc_db_total_size_in_bytes")? > gauge("etcd_server_quota_backend_bytes")?;
    Ok(Vitals {
        has_leader: gauge("synod_has_leader")? == 1,
        is_full: gauge("synod_disk_full")? == 1 || is_over_quota,
        revision: gauge("synod_revision")?,
        disk_bytes: gauge("synod_disk_bytes")?,
    })
}

async fn metrics(url: &str, access: &Access) -> io::Result<String> {
    let stream = TokioIo::new(connect(url, access).await?);
    let (mut sender, connection) = http1::handshake(stream).await.map_err(io::Error::other)?;
    // It ends with the runtime of the visit at the latest.
    tokio::spawn(connection);
    let request = Request::get("/metrics").header(HOST, host_and_port(url));
    let request = request.header(CONNECTION, "close").body(Body::empty());
    let answer = sender.send_request(request.map_err(io::Error::other)?).await;
    let body = Body::new(answer.map_err(io::Error::other)?.into_body());
    let body = to_bytes(body, MOST_BYTES).await.map_err(io::Error::other)?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

const PATIENCE: Duration = Duration::from_secs(2);
const MOST_BYTES: usize = 4 << 20;
