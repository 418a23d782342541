//! The health of each member. For other members it is read from their metrics, which needs neither a
//! leader nor authentication.

use std::io;
use std::time::Duration;

use axum::http::Request;
use axum::http::header::{CONNECTION, HOST};
use bytes::Bytes;
use futures_util::future::join_all;
use synod_base::address::host_and_port;
use synod_client::Access;
use synod_net::http_client::HttpClient;
use synod_node::Member;
use tokio::time::timeout;

use super::request::PageRequest;

/// What a member says of itself.
pub(super) struct MemberHealth {
    pub has_leader: bool,
    pub is_full: bool,
    pub revision: u64,
    pub disk_bytes: u64,
}

/// Each member by name, with what it says or why it does not.
pub(super) async fn ask_all(
    page_request: &PageRequest,
) -> Vec<(&Member, io::Result<MemberHealth>)> {
    let asked =
        page_request.members.iter().map(async |member| (member, ask(page_request, member).await));
    let mut all = join_all(asked).await;
    all.sort_by_key(|(member, _)| &member.name);
    all
}

async fn ask(page_request: &PageRequest, member: &Member) -> io::Result<MemberHealth> {
    let PageRequest { header, status, .. } = page_request;
    if member.id == header.member {
        return Ok(MemberHealth {
            has_leader: page_request.is_current,
            is_full: status.disk_full || status.stored_bytes > status.quota_bytes,
            revision: header.revision.0.unsigned_abs(),
            disk_bytes: status.disk_bytes,
        });
    }
    let url = member
        .client_urls
        .first()
        .ok_or_else(|| io::Error::other("the member has never started"))?;
    if page_request.console.client_urls.contains(url) {
        // `localhost` of another machine, say: this node would answer in its place.
        return Err(io::Error::other("the member advertises the same client URL as this node"));
    }
    let metrics = timeout(TIMEOUT, metrics(url, &page_request.console.access)).await??;
    let gauge = |name: &str| {
        let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<u64>().ok();
        metrics
            .lines()
            .find_map(value)
            .ok_or_else(|| io::Error::other("the server at that address is not a Synod node"))
    };
    let is_over_quota =
        gauge("etcd_mvcc_db_total_size_in_bytes")? > gauge("etcd_server_quota_backend_bytes")?;
    Ok(MemberHealth {
        has_leader: gauge("synod_has_leader")? == 1,
        is_full: gauge("synod_disk_full")? == 1 || is_over_quota,
        revision: gauge("synod_revision")?,
        disk_bytes: gauge("synod_disk_bytes")?,
    })
}

async fn metrics(url: &str, access: &Access) -> io::Result<String> {
    let request = Request::get("/metrics").header(HOST, host_and_port(url));
    let request =
        request.header(CONNECTION, "close").body(Bytes::new()).map_err(io::Error::other)?;
    let response = HttpClient::new(access).fetch(url, request, MAX_BYTES).await;
    let body = response.map_err(io::Error::other)?.into_body();
    Ok(String::from_utf8_lossy(&body).into_owned())
}

const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_BYTES: usize = 4 << 20;
