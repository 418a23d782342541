//! What a node asks its peers at its first start. A joining member finds the ID that `member add` gave it
//! by its peer URL. Every member also checks that it has not run before: one that lost its data directory
//! may have voted or acknowledged entries, and must never take part under its old ID again.
//!
//! A member has run if the others list its client URLs, which it publishes only after its first start
//! completes. This misses a directory lost before they were replicated, or while no peer that knows
//! responds.
//!
//! If only lagging members respond, a new member may take an ID that was removed before it ever ran. That
//! is safe: the ID has never voted or acknowledged anything, so a quorum without it holds the removal,
//! and a candidate that lacks the removal needs a vote from that quorum and is refused. The node itself
//! never finds a leader, because members drop a removed member's messages: empty its directory and
//! restart it.

use std::time::Duration;

use futures_util::future::join_all;
use synod_base::{ClusterId, FormatVersion, NodeId};
use synod_net::log_limit::LogLimit;
use synod_node::Member;
use synod_node::member::host_and_port;
use tokio::time::{Instant, sleep, timeout};

use super::dialer::Dialer;
use super::error::DialError;
use super::hello::{Hello, HelloAnswer, HelloRefusal, JoinAnswer};
use super::outdated::ask_any_version;
use crate::error::JoinError;

/// Asks the others again and again until one lists a member with one of `own_urls` that none of them has
/// seen running. Returns the answer and that member. One that lags may still list a former member with this
/// address, or may not know yet that a member has run: what counts is what all say of an id.
pub(crate) async fn join_cluster(
    own_urls: &[String],
    others: &[String],
    dialer: &Dialer,
    time_limit: Duration,
) -> Result<(JoinAnswer, Member), JoinError> {
    if others.is_empty() {
        return Err(JoinError::NobodyToAsk);
    }
    let deadline = Instant::now() + time_limit;
    // Kept from round to round: the last one may have too little time for an answer.
    let mut ran_before = None;
    let mut last_error = String::new();
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let answers = ask_all(others, dialer, left.min(ASK_TIMEOUT)).await;
        let mut fresh: Vec<(JoinAnswer, Member)> = Vec::new();
        let mut ran: Vec<(&String, NodeId)> = Vec::new();
        let mut last = String::new();
        let mut all_list_it = true;
        for (other, answer) in others.iter().zip(answers) {
            match answer {
                Ok(answer) => match find(&answer.members, own_urls) {
                    Some(member) if has_run(&member) => ran.push((other, member.id)),
                    Some(member) => fresh.push((answer, member)),
                    None => {
                        (last, all_list_it) = (format!("{other} does not list this member"), false)
                    }
                },
                Err(why) => (last, all_list_it) = (format!("{other}: {why}"), false),
            }
        }
        if last_error.is_empty() || !last.ends_with(&DialError::JoinTimeout.to_string()) {
            last_error = last;
        }
        fresh.retain(|(_, member)| ran.iter().all(|(_, id)| *id != member.id));
        // Ids are never given twice; should lagging members list two, the others' answers tell in time.
        let agree = fresh.iter().all(|(_, member)| member.id == fresh[0].1.id);
        if agree && let Some(found) = fresh.into_iter().next() {
            return Ok(found);
        }
        if let Some((peer, member)) = ran.first() {
            ran_before = Some(JoinError::RanBefore { peer: (*peer).clone(), member: *member });
        }
        // Nobody is left who may know better.
        let is_certain = all_list_it && !ran.is_empty() && agree;
        if is_certain || Instant::now() >= deadline {
            let not_found =
                || JoinError::NotFound { urls: own_urls.join(", "), last: last_error.clone() };
            return Err(ran_before.unwrap_or_else(not_found));
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Asks the other first members of a cluster once, before this one founds it with them. Most will not
/// run yet; but one that does may know that this member has run before, or that it was removed.
/// Returns the format to start with.
pub(crate) async fn check_founder(
    cluster: ClusterId,
    own: NodeId,
    others: &[String],
    dialer: &Dialer,
) -> Result<FormatVersion, JoinError> {
    let answers = ask_all(others, dialer, FOUNDER_ASK_TIMEOUT).await;
    let format = first_format(cluster, &answers);
    check_answers(cluster, own, others, answers).map(|_| format)
}

/// Like [`check_founder`], but waits until all the others respond. Nodes that are restarted automatically on
/// empty volumes would otherwise create a second cluster as soon as a member with data is unreachable.
pub(crate) async fn wait_for_founders(
    cluster: ClusterId,
    own: NodeId,
    others: &[String],
    dialer: &Dialer,
) -> Result<FormatVersion, JoinError> {
    let mut warnings = LogLimit::new();
    loop {
        let answers = ask_all(others, dialer, ASK_TIMEOUT).await;
        let format = first_format(cluster, &answers);
        let missing = check_answers(cluster, own, others, answers)?;
        if missing.is_empty() {
            return Ok(format);
        }
        if warnings.pass().is_some() {
            tracing::warn!("waiting for all initial members: {}", missing.join("; "));
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// The newest, unless the other initial members have created the cluster with an older release.
fn first_format(cluster: ClusterId, answers: &[Result<JoinAnswer, DialError>]) -> FormatVersion {
    let running =
        answers.iter().flatten().filter(|own| own.cluster == cluster && !own.members.is_empty());
    let format = running.map(|answer| answer.format).min().unwrap_or(FormatVersion::CURRENT);
    format.clamp(FormatVersion::V4, FormatVersion::CURRENT)
}

/// Returns the peers that did not respond as initial members of this cluster, each with the reason.
fn check_answers(
    cluster: ClusterId,
    own: NodeId,
    others: &[String],
    answers: Vec<Result<JoinAnswer, DialError>>,
) -> Result<Vec<String>, JoinError> {
    let mut missing = Vec::new();
    for (peer, answer) in others.iter().zip(answers) {
        let members = match answer {
            Ok(answer) if answer.cluster == cluster => answer.members,
            Err(DialError::Refused(HelloRefusal::Starting)) => continue,
            other => {
                let reason = other
                    .err()
                    .map_or("it is in another cluster".into(), |error| error.to_string());
                missing.push(format!("{peer}: {reason}"));
                continue;
            }
        };
        // A peer with an empty member list cannot tell whether this node was a member.
        if members.is_empty() {
            continue;
        }
        let peer = peer.clone();
        match members.iter().find(|member| member.id == own) {
            Some(member) if has_run(member) => {
                return Err(JoinError::RanBefore { peer, member: own });
            }
            Some(_) => {}
            None => return Err(JoinError::Removed { peer, member: own }),
        }
    }
    Ok(missing)
}

/// Queries all peers concurrently. The results are in the order of `others`.
async fn ask_all(
    others: &[String],
    dialer: &Dialer,
    time_limit: Duration,
) -> Vec<Result<JoinAnswer, DialError>> {
    let ask_one = async |other: &String| {
        timeout(time_limit, ask(dialer, other)).await.unwrap_or(Err(DialError::JoinTimeout))
    };
    join_all(others.iter().map(ask_one)).await
}

async fn ask(dialer: &Dialer, url: &str) -> Result<JoinAnswer, DialError> {
    match ask_any_version(dialer, url, Hello::Join { format: FormatVersion::CURRENT }).await? {
        HelloAnswer::Members(answer) => Ok(answer),
        HelloAnswer::Refused(refusal) => Err(DialError::Refused(refusal)),
        HelloAnswer::Welcome => Err(DialError::UnexpectedResponse { request: "join request" }),
    }
}

pub(super) fn find(members: &[Member], own_urls: &[String]) -> Option<Member> {
    let own = |url: &String| own_urls.iter().any(|u| host_and_port(u) == host_and_port(url));
    members.iter().find(|member| member.peer_urls.iter().any(own)).cloned()
}

fn has_run(member: &Member) -> bool {
    !member.client_urls.is_empty()
}

/// How long one member may take to answer.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// The same for an initial member. A closed port fails immediately, so only an unreachable host or a
/// starting process takes this long.
const FOUNDER_ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// Between rounds.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
