//! The members of the cluster: who leads, who answers; moving leadership, promoting, removing.

use std::io;

use synod_base::readable::{count, size};
use synod_net::html;
use synod_net::html::{Html, Section};
use synod_node::{Member, Request, RequestError};

use super::summary::{Finding, Summary};
use super::tables;
use crate::fields::Link;
use crate::frame::Page;
use crate::peers::{Vitals, ask_all};
use crate::refused::Refused;
use crate::visit::Visit;
use crate::widgets::{Tone, actions, aside, card, code, confirmation, facts, offer, table, text};

pub(crate) const LEAD: &str = "/console/nodes/lead";
pub(crate) const PROMOTE: &str = "/console/nodes/promote";
pub(crate) const REMOVE: &str = "/console/nodes/remove";

pub(super) async fn summary(visit: &Visit) -> Summary {
    let all = ask_all(visit).await;
    let finding = |(member, vitals): &(&Member, _)| {
        let (tone, what) = trouble(vitals)?;
        let what = format!("Node {} {what}", name(member));
        Some(Finding { tone, what, page: Section::Nodes.into() })
    };
    let up = all.iter().filter(|(_, vitals)| vitals.is_ok()).count();
    Summary {
        figure: format!("{up} of {} up", all.len()),
        detail: leader(visit).map_or("no leader".into(), |one| format!("leader: {}", name(one))),
        findings: all.iter().filter_map(finding).collect(),
    }
}

fn trouble(vitals: &io::Result<Vitals>) -> Option<(Tone, &'static str)> {
    match vitals {
        Err(_) => Some((Tone::Warn, "is unreachable")),
        Ok(vitals) if !vitals.has_leader => Some((Tone::Bad, "has no leader")),
        Ok(vitals) if vitals.is_full => Some((Tone::Bad, "is out of storage space")),
        Ok(_) => None,
    }
}

pub(crate) async fn list(visit: &Visit) -> Result<Page, Refused> {
    let (all, is_root) = (ask_all(visit).await, visit.is_root().await);
    let rows = all.iter().map(|(member, vitals)| row(visit, member, vitals, is_root));
    let headings = ["Member", "Role", "State", "Addresses", "Revision", "Disk usage", ""];
    let mut body = card("", table(headings, rows, "This node does not know of any members yet."));
    let status = &visit.status;
    let own = facts([
        ("Version", text(env!("CARGO_PKG_VERSION"))),
        ("Cluster", code(visit.header.cluster)),
        ("Term", text(status.term)),
        (
            "Raft log",
            html!("{} applied of {} committed", status.applied_index, status.commit_index),
        ),
        ("History", html!("from revision {}", status.compact_revision.0.max(1))),
        ("Stored", html!("{} of {}", size(status.stored_bytes), size(status.quota_bytes))),
    ]);
    body += card("This node", own);
    Ok(Page::new("Nodes", body))
}

fn row(visit: &Visit, member: &Member, vitals: &io::Result<Vitals>, is_root: bool) -> [Html; 7] {
    let (role, step_up) = match member.is_learner {
        _ if leader(visit) == Some(member) => (html!("<b>leader</b>"), Html::default()),
        true => (text("learner"), offer(about(PROMOTE, member), "Promote")),
        false => (text("follower"), offer(about(LEAD, member), "Make leader")),
    };
    let (tone, word) = trouble(vitals).unwrap_or((Tone::Good, "up"));
    let own = html!(" <span class='quiet'>(this node)</span>");
    let own = own.only_if(member.id == visit.header.member);
    let peers = aside(format!("peers: {}", member.peer_urls.join(", ")));
    let removal = offer(about(REMOVE, member), "Remove").only_if(visit.members.len() > 1);
    [
        html!("{}{}{}", name(member), own, aside(code(member.id))),
        role,
        html!("{}{}", tone.chip(word), vitals.as_ref().err().map(aside).unwrap_or_default()),
        html!("{}{}", member.client_urls.join(", "), peers),
        vitals.iter().map(|vitals| text(count(vitals.revision))).collect(),
        vitals.iter().map(|vitals| text(size(vitals.disk_bytes))).collect(),
        actions([step_up, removal]).only_if(is_root),
    ]
}

pub(crate) async fn ask_lead(visit: &Visit) -> Result<Page, Refused> {
    if visit.status.leader != visit.header.member {
        let way = way_to_leader(visit, chosen(visit)?)?;
        return Ok(Page::new(
            "Transfer leadership?",
            card("", html!("<p>{}</p>{}", ONLY_LEADER, way)),
        ));
    }
    ask(visit, LEAD, "Transfer leadership", "will become the leader. Writes will pause briefly.")
}

pub(crate) async fn lead(visit: &Visit) -> Result<Link, Refused> {
    let member = chosen(visit)?;
    match visit.node.request(Request::MoveLeader { to: member.id }).await {
        Ok(_) => Ok(Section::Nodes.into()),
        Err(RequestError::NotLeader) => {
            Err(Refused::conflict(ONLY_LEADER).offering(way_to_leader(visit, member)?))
        }
        Err(error) => Err(error.into()),
    }
}

/// The visitor goes there in person: a node cannot prove to another who has asked.
fn way_to_leader(visit: &Visit, to: &Member) -> Result<Html, Refused> {
    let leader = leader(visit).ok_or(RequestError::NoLeader)?;
    let is_web = |url: &&String| url.starts_with("http://") || url.starts_with("https://");
    Ok(actions(leader.client_urls.iter().find(is_web).map(|url| {
        let (url, page) = (url.trim_end_matches('/'), about(LEAD, to));
        html!("<a class='button primary' href='{}{}'>Continue on {}</a>", url, page, name(leader))
    })))
}

pub(crate) async fn ask_promote(visit: &Visit) -> Result<Page, Refused> {
    ask(
        visit,
        PROMOTE,
        "Promote member",
        "will become a voter. A voter cannot become a learner again.",
    )
}

pub(crate) async fn promote(visit: &Visit) -> Result<Link, Refused> {
    visit.node.request(Request::MemberPromote { id: chosen(visit)?.id }).await?;
    Ok(Section::Nodes.into())
}

pub(crate) async fn ask_remove(visit: &Visit) -> Result<Page, Refused> {
    let what = "will leave the cluster and stop, along with its console. It can rejoin only as a \
        new member, with an empty data directory.";
    ask(visit, REMOVE, "Remove member", what)
}

pub(crate) async fn remove(visit: &Visit) -> Result<Link, Refused> {
    let member = chosen(visit)?;
    match visit.node.request(Request::MemberRemove { id: member.id }).await {
        Ok(_) => Ok(Section::Nodes.into()),
        Err(error @ RequestError::NotEnoughMembers) => {
            Err(tables::in_the_way(visit, member).await.unwrap_or_else(|| error.into()))
        }
        Err(error) => Err(error.into()),
    }
}

fn ask(visit: &Visit, path: &'static str, verb: &str, what: &str) -> Result<Page, Refused> {
    let member = chosen(visit)?;
    let what = html!("<p><b>{}</b> {}</p>", name(member), what);
    Ok(confirmation(verb, what, about(path, member), Section::Nodes.into()))
}

fn chosen(visit: &Visit) -> Result<&Member, Refused> {
    let id = visit.fields.given("id")?;
    let member = visit.members.iter().find(|member| member.id.to_string() == id);
    member.ok_or_else(|| Refused::absent("Member not found."))
}

fn leader(visit: &Visit) -> Option<&Member> {
    visit.members.iter().find(|member| visit.is_current && member.id == visit.status.leader)
}

fn about(path: &'static str, member: &Member) -> Link {
    Link::to(path).with("id", member.id)
}

/// It has none until it was started.
fn name(member: &Member) -> String {
    if member.name.is_empty() { member.id.to_string() } else { member.name.clone() }
}

const ONLY_LEADER: &str =
    "Only the leader can transfer leadership, and this node is not the leader.";
