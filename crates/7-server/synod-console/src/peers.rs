//! The health and history of each member. For other members they are read from their metrics, which needs
//! neither a leader nor authentication.

use std::io;
use std::time::Duration;

use axum::http::Request;
use axum::http::header::{CONNECTION, HOST};
use bytes::Bytes;
use futures_util::future::join_all;
use prometheus_client::encoding::text::encode;
use synod_alerts::Scrape;
use synod_base::address::host_and_port;
use synod_base::version::Build;
use synod_net::http_client::HttpClient;
use synod_node::Member;
use tokio::time::timeout;

use super::history::{Period, Report};
use super::request::PageRequest;
use super::sampler::history_path;

/// What a member says of itself.
pub(super) struct MemberHealth {
    pub has_leader: bool,
    pub is_full: bool,
    pub revision: u64,
    pub disk_bytes: u64,
    pub build: Option<Build>,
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
            build: Some(Build::current()),
        });
    }
    let metrics = fetch(page_request, member, "/metrics").await?;
    let metrics = String::from_utf8_lossy(&metrics);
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
        build: Build::from_metrics(&metrics),
    })
}

/// What the member has recorded in this period.
pub(super) async fn history(
    request: &PageRequest,
    member: &Member,
    period: Period,
) -> io::Result<Report> {
    if member.id == request.header.member {
        return Ok(request.console.sampler.sample().await.report(period));
    }
    let report = serde_json::from_slice(&fetch(request, member, &history_path(period)).await?);
    report.map_err(|_| io::Error::other("its version keeps no history"))
}

/// The member's metrics. For this node, the gauges of its status are those of the last `/metrics`.
pub(super) async fn scrape(request: &PageRequest, member: &Member) -> io::Result<Scrape> {
    if member.id != request.header.member {
        let page = fetch(request, member, "/metrics").await?;
        return Ok(Scrape(String::from_utf8_lossy(&page).into()));
    }
    let mut page = String::new();
    let encoded = request.console.metrics.with(|registry| encode(&mut page, registry));
    encoded.map(|()| Scrape(page)).map_err(io::Error::other)
}

async fn fetch(page_request: &PageRequest, member: &Member, path: &str) -> io::Result<Bytes> {
    let url = member
        .client_urls
        .first()
        .ok_or_else(|| io::Error::other("the member has never started"))?;
    if page_request.console.client_urls.contains(url) {
        // `localhost` of another machine, say: this node would answer in its place.
        return Err(io::Error::other("the member advertises the same client URL as this node"));
    }
    let request = Request::get(path).header(HOST, host_and_port(url));
    let request =
        request.header(CONNECTION, "close").body(Bytes::new()).map_err(io::Error::other)?;
    let client = HttpClient::new(&page_request.console.access);
    let response = timeout(TIMEOUT, client.fetch(url, request, MAX_BYTES)).await?;
    Ok(response.map_err(io::Error::other)?.into_body())
}

const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_BYTES: usize = 4 << 20;
