//! Cluster members with their role and health; transferring leadership, promoting, removing; repairs.

use std::io;

use synod_base::readable::{count, size};
use synod_base::version::Build;
use synod_base::{ConsensusProtocol, FormatVersion};
use synod_client::{Consistency, Kv};
use synod_net::html;
use synod_net::html::Html;
use synod_node::{Member, Request, RequestError, TuningStatus};
use synod_state::kv::{KeyRange, RangeRequest};
use synod_tables::REPAIRS_PREFIX;

use super::tables;
use crate::peers::{MemberHealth, ask_all};
use crate::summary::{Finding, Summary};
use crate::widgets::{
    Severity, actions, aside, card, code, confirmation, facts, offer, table, text, when,
};
use crate::{Link, Page, PageError, PageRequest};

pub(crate) const PATH: &str = "/console/nodes";
pub(crate) const LEAD: &str = "/console/nodes/lead";
pub(crate) const PROMOTE: &str = "/console/nodes/promote";
pub(crate) const REMOVE: &str = "/console/nodes/remove";

pub(super) async fn summary(request: &PageRequest) -> Summary {
    let all = ask_all(request).await;
    let finding = |(member, health): &(&Member, _)| {
        let (severity, what) = problem(health)?;
        let what = format!("Node {} {what}", name(member));
        Some(Finding { severity, what, page: Link::to(PATH) })
    };
    let up = all.iter().filter(|(_, health)| health.is_ok()).count();
    Summary {
        figure: format!("{up} of {} up", all.len()),
        detail: leader(request).map_or("no leader".into(), |one| format!("leader: {}", name(one))),
        findings: all.iter().filter_map(finding).collect(),
    }
}

fn problem(health: &io::Result<MemberHealth>) -> Option<(Severity, &'static str)> {
    match health {
        Err(_) => Some((Severity::Warn, "is unreachable")),
        Ok(health) if !health.has_leader => Some((Severity::Bad, "has no leader")),
        Ok(health) if health.is_full => Some((Severity::Bad, "is out of storage space")),
        Ok(_) => None,
    }
}

pub(crate) async fn list(request: &PageRequest) -> Result<Page, PageError> {
    let (all, is_root) = (ask_all(request).await, request.is_root().await);
    let protocol = request.protocol().await?;
    let rows = all.iter().map(|(member, health)| row(request, protocol, member, health, is_root));
    let headings =
        ["Member", "Role", "State", "Addresses", "Version", "Revision", "Disk usage", ""];
    let mut body = card("", table(headings, rows, "This node does not know of any members yet."));
    let status = &request.status;
    let format = request.node.summary().unwrap_or_default().format;
    let open = aside("The upgrade is open until you run synod upgrade finish.");
    let own = facts([
        ("Version", text(Build::current())),
        (
            "Cluster format",
            html!("{}{}", text(format), open.only_if(format < FormatVersion::CURRENT)),
        ),
        ("Cluster", code(request.header.cluster)),
        ("Consensus", text(protocol)),
        (if protocol == ConsensusProtocol::Paxos { "Ballot" } else { "Term" }, text(status.term)),
        ("Log", html!("{} applied of {} committed", status.applied_index, status.commit_index)),
        ("History", html!("from revision {}", status.compact_revision.0.max(1))),
        ("Stored", html!("{} of {}", size(status.stored_bytes), size(status.quota_bytes))),
    ]);
    body += card("This node", own);
    body += card("Memory", super::memory::usage(request.node.memory()));
    body += card("Threads", super::threads::usage(request).await);
    body += card("Self-tuning", tuning(&request.console.tuning.borrow()));
    if is_root {
        body += card("Repairs", repairs(request).await?);
    }
    Ok(Page::new("Nodes", body))
}

fn tuning(status: &TuningStatus) -> Html {
    let (timeout, reason) = (status.election_timeout.as_millis(), status.timeout_reason.name());
    let partitions = status.partitions.iter().map(|(reason, count)| format!("{count} {reason}"));
    let partitions = Vec::from_iter(partitions).join(", ");
    facts([
        ("Election timeout", text(format!("{timeout} ms ({reason})"))),
        ("Longest heartbeat gap", text(format!("{} ms", status.longest_heartbeat_gap.as_millis()))),
        ("Fast failover", text(if status.fast_failover { "on" } else { "off" })),
        ("Leader placement", text(status.placement.name())),
        ("Partition placement", text(if partitions.is_empty() { "none" } else { &partitions })),
    ])
}

/// What the cluster has done to heal itself, newest first.
async fn repairs(request: &PageRequest) -> Result<Html, PageError> {
    let range = KeyRange::prefix(REPAIRS_PREFIX);
    let newest = RangeRequest { range, limit: 1000, ..RangeRequest::default() };
    let records = request.kv.range(newest, Consistency::Serializable).await?.1.kvs;
    let rows = records.iter().rev().map(|record| {
        let time_ms = str::from_utf8(&record.key[REPAIRS_PREFIX.len()..]).ok();
        let time = time_ms.and_then(|number| number.parse().ok()).map(when);
        [text(time.unwrap_or_default()), text(String::from_utf8_lossy(&record.value))]
    });
    Ok(table(["When", "What"], rows, "Nothing has needed a repair."))
}

fn row(
    request: &PageRequest,
    protocol: ConsensusProtocol,
    member: &Member,
    health: &io::Result<MemberHealth>,
    is_root: bool,
) -> [Html; 8] {
    let (role, step_up) = match member.is_learner {
        _ if leader(request) == Some(member) => (html!("<b>leader</b>"), Html::default()),
        true => (text("learner"), offer(about(PROMOTE, member), "Promote")),
        false => (text("follower"), offer(about(LEAD, member), "Make leader")),
    };
    let paxos_role = match member.is_learner {
        _ if leader(request) == Some(member) => "proposer, acceptor and learner",
        true => "not an acceptor",
        false => "acceptor and learner",
    };
    let (severity, word) = problem(health).unwrap_or((Severity::Good, "up"));
    let own = html!(" <span class='quiet'>(this node)</span>");
    let own = own.only_if(member.id == request.header.member);
    let peers = aside(format!("peers: {}", member.peer_urls.join(", ")));
    let removal = offer(about(REMOVE, member), "Remove").only_if(request.members.len() > 1);
    [
        html!("{}{}{}", name(member), own, aside(code(member.id))),
        html!("{}{}", role, aside(paxos_role).only_if(protocol == ConsensusProtocol::Paxos)),
        html!("{}{}", severity.chip(word), health.as_ref().err().map(aside).unwrap_or_default()),
        html!("{}{}", member.client_urls.join(", "), peers),
        health.iter().flat_map(|health| &health.build).map(version).collect(),
        health.iter().map(|health| text(count(health.revision))).collect(),
        health.iter().map(|health| text(size(health.disk_bytes))).collect(),
        actions([step_up, removal]).only_if(is_root),
    ]
}

fn version(Build { version, commit, format }: &Build) -> Html {
    html!("{}{}", text(version), aside(format!("commit {commit}, format {format}")))
}

pub(crate) async fn confirm_lead(request: &PageRequest) -> Result<Page, PageError> {
    if request.status.leader != request.header.member {
        let way = way_to_leader(request, chosen(request)?)?;
        return Ok(Page::new(
            "Transfer leadership?",
            card("", html!("<p>{}</p>{}", ONLY_LEADER, way)),
        ));
    }
    ask(request, LEAD, "Transfer leadership", "will become the leader. Writes will pause briefly.")
}

pub(crate) async fn lead(request: &PageRequest) -> Result<Link, PageError> {
    let member = chosen(request)?;
    match request.node.request(Request::MoveLeader { to: member.id }).await {
        Ok(_) => Ok(Link::to(PATH)),
        Err(RequestError::NotLeader) => {
            Err(PageError::conflict(ONLY_LEADER).offering(way_to_leader(request, member)?))
        }
        Err(error) => Err(error.into()),
    }
}

/// The visitor goes there in person: a node cannot prove to another who has asked.
fn way_to_leader(request: &PageRequest, to: &Member) -> Result<Html, PageError> {
    let leader = leader(request).ok_or(RequestError::NoLeader)?;
    let is_web = |url: &&String| url.starts_with("http://") || url.starts_with("https://");
    Ok(actions(leader.client_urls.iter().find(is_web).map(|url| {
        let (url, page) = (url.trim_end_matches('/'), about(LEAD, to));
        html!("<a class='button primary' href='{}{}'>Continue on {}</a>", url, page, name(leader))
    })))
}

pub(crate) async fn confirm_promote(request: &PageRequest) -> Result<Page, PageError> {
    ask(
        request,
        PROMOTE,
        "Promote member",
        "will become a voter. A voter cannot become a learner again.",
    )
}

pub(crate) async fn promote(request: &PageRequest) -> Result<Link, PageError> {
    request.node.request(Request::MemberPromote { id: chosen(request)?.id }).await?;
    Ok(Link::to(PATH))
}

pub(crate) async fn confirm_remove(request: &PageRequest) -> Result<Page, PageError> {
    let what = "will leave the cluster and stop, along with its console. It can rejoin only as a \
        new member, with an empty data directory.";
    ask(request, REMOVE, "Remove member", what)
}

pub(crate) async fn remove(request: &PageRequest) -> Result<Link, PageError> {
    let member = chosen(request)?;
    match request.node.request(Request::MemberRemove { id: member.id }).await {
        Ok(_) => Ok(Link::to(PATH)),
        Err(error @ RequestError::NotEnoughMembers) => {
            Err(tables::problems(request, member).await.unwrap_or_else(|| error.into()))
        }
        Err(error) => Err(error.into()),
    }
}

fn ask(
    request: &PageRequest,
    path: &'static str,
    verb: &str,
    what: &str,
) -> Result<Page, PageError> {
    let member = chosen(request)?;
    let what = html!("<p><b>{}</b> {}</p>", name(member), what);
    Ok(confirmation(verb, what, about(path, member), Link::to(PATH)))
}

fn chosen(request: &PageRequest) -> Result<&Member, PageError> {
    let id = request.fields.given("id")?;
    let member = request.members.iter().find(|member| member.id.to_string() == id);
    member.ok_or_else(|| PageError::absent("Member not found."))
}

fn leader(request: &PageRequest) -> Option<&Member> {
    request.members.iter().find(|member| request.is_current && member.id == request.status.leader)
}

fn about(path: &'static str, member: &Member) -> Link {
    Link::to(path).with("id", member.id)
}

/// It has none until it was started.
pub(super) fn name(member: &Member) -> String {
    if member.name.is_empty() { member.id.to_string() } else { member.name.clone() }
}

const ONLY_LEADER: &str =
    "Only the leader can transfer leadership, and this node is not the leader.";
