//! What a node asks its peers at its first start. A joining member finds the ID that `member add` gave it
//! by its peer URL. Every member also checks that it has not run before: one that lost its data directory
//! may have voted or acknowledged entries, and must never take part under its old ID again.
//!
//! A member has run if the others list its client URLs, which it publishes only after its first start
//! completes. An initial member has also run if a peer has recorded its directory. This misses a directory
//! lost before either happened, or while no peer that knows responds.
//!
//! If only lagging members respond, a new member may take an ID that was removed before it ever ran. That
//! is safe: the ID has never voted or acknowledged anything, so a quorum without it holds the removal,
//! and a candidate that lacks the removal needs a vote from that quorum and is refused. The node itself
//! never finds a leader, because members drop a removed member's messages: empty its directory and
//! restart it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use synod_base::{ClusterId, FormatVersion, NodeId};
use synod_net::log_limit::LogLimit;
use synod_node::Member;
use synod_node::member::host_and_port;
use tokio::time::{Instant, sleep, timeout};

use super::HELLO_TIMEOUT;
use super::dialer::Dialer;
use super::error::DialError;
use super::hello::{Hello, HelloAnswer, HelloRefusal, JoinAnswer};
use super::link::exchange;
use super::outdated::ask_any_version;
use crate::data_folder::DirectoryId;
use crate::error::{FoundingError, JoinError};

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
///
/// A peer that accepts the connection has `time_limit` to respond, because it may be loading its data. New
/// members do not wait for each other, because they respond while they ask (`starting.rs`).
pub(crate) async fn check_founder(
    cluster: ClusterId,
    own: NodeId,
    others: &[String],
    dialer: &Dialer,
    time_limit: Duration,
) -> Result<FormatVersion, FoundingError> {
    let mut asking = FuturesUnordered::new();
    for peer in others {
        asking.push(async move { (peer, ask_founder(dialer, peer).await) });
    }
    let mut silent = others.to_vec();
    let (started, mut warnings) = (Instant::now(), LogLimit::new());
    let (mut format, mut cluster_exists) = (FormatVersion::CURRENT, false);
    let (mut missing, mut foreign): (Vec<String>, _) = (Vec::new(), Ok(()));
    loop {
        match timeout(FOUNDER_ASK_TIMEOUT, asking.next()).await {
            Ok(None) if cluster_exists || missing.is_empty() => return Ok(format),
            Ok(None) => {
                foreign?;
                tracing::info!(
                    "starting without initial members that may hold earlier data (--auto-join \
                     waits for them): {}",
                    missing.join("; ")
                );
                return Ok(format);
            }
            Ok(Some((peer, answer))) => {
                silent.retain(|other| other != peer);
                cluster_exists |= answer.as_ref().is_ok_and(|answer| is_running(cluster, answer));
                let answers = vec![answer];
                foreign =
                    foreign.and(refuse_foreign(cluster, std::slice::from_ref(peer), &answers));
                format = format.min(first_format(cluster, &answers));
                missing.extend(check_answers(cluster, own, std::slice::from_ref(peer), answers)?);
            }
            Err(_) if cluster_exists || started.elapsed() >= time_limit => {
                if !cluster_exists {
                    foreign?;
                }
                tracing::warn!("starting without a response from {}", silent.join(", "));
                return Ok(format);
            }
            Err(_) => {
                if warnings.pass().is_some() {
                    tracing::warn!("waiting for members that may have data: {}", silent.join(", "));
                }
            }
        }
    }
}

/// Waits for as long as the peer accepts connections without responding.
async fn ask_founder(dialer: &Dialer, url: &str) -> Result<JoinAnswer, DialError> {
    let (address, hello) = (dialer.address(url), Hello::Join { format: FormatVersion::CURRENT });
    loop {
        let started = Instant::now();
        let mut stream = dialer.dial_within(&address, FOUNDER_ASK_TIMEOUT).await?;
        match exchange(&mut stream, &hello).await {
            // It runs an older release.
            Ok(HelloAnswer::Refused(HelloRefusal::Malformed)) => return ask(dialer, url).await,
            // The handshake has timed out on either side.
            Err(_) if started.elapsed() >= HELLO_TIMEOUT => {}
            answer => return members_in(answer?),
        }
    }
}

/// Like [`check_founder`], but waits until all the others respond. Nodes that are restarted automatically on
/// empty volumes would otherwise create a second cluster as soon as a member with data is unreachable.
/// With `accepts_running`, a response from a cluster that already runs is enough.
pub(crate) async fn wait_for_founders(
    cluster: ClusterId,
    own: NodeId,
    others: &[String],
    dialer: &Dialer,
    accepts_running: bool,
) -> Result<FormatVersion, FoundingError> {
    let mut warnings = LogLimit::new();
    loop {
        let answers = ask_all(others, dialer, ASK_TIMEOUT).await;
        let format = first_format(cluster, &answers);
        let cluster_exists = answers.iter().flatten().any(|answer| is_running(cluster, answer));
        if !cluster_exists {
            refuse_foreign(cluster, others, &answers)?;
        }
        let missing = check_answers(cluster, own, others, answers)?;
        if missing.is_empty() || (accepts_running && cluster_exists) {
            return Ok(format);
        }
        if warnings.pass().is_some() {
            tracing::warn!("waiting for all initial members: {}", missing.join("; "));
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// The directory IDs for an initial member that starts late. Without them, it would accept both a survivor
/// and a member that has lost its data, and could pass the log of one to the other.
pub(crate) async fn recorded_directories(
    cluster: ClusterId,
    others: &[String],
    dialer: &Dialer,
) -> BTreeMap<NodeId, DirectoryId> {
    let answers = ask_all(others, dialer, FOUNDER_ASK_TIMEOUT).await.into_iter().flatten();
    // A peer that has never had a leader knows only its own.
    let led = answers.filter(|answer| answer.cluster == cluster && answer.directories.len() > 1);
    led.map(|answer| answer.directories).max_by_key(BTreeMap::len).unwrap_or_default()
}

/// The newest, unless the other initial members have created the cluster with an older release.
fn first_format(cluster: ClusterId, answers: &[Result<JoinAnswer, DialError>]) -> FormatVersion {
    let running =
        answers.iter().flatten().filter(|own| own.cluster == cluster && !own.members.is_empty());
    let format = running.map(|answer| answer.format).min().unwrap_or(FormatVersion::CURRENT);
    format.clamp(FormatVersion::V4, FormatVersion::CURRENT)
}

/// Fails if another cluster runs at a peer's address. It may be this one after a restore or a recovery, whose
/// clients would accept the empty one too.
fn refuse_foreign(
    cluster: ClusterId,
    others: &[String],
    answers: &[Result<JoinAnswer, DialError>],
) -> Result<(), FoundingError> {
    let is_foreign =
        |answer: &JoinAnswer| answer.cluster != cluster && answer.members.iter().any(has_run);
    let found =
        others.iter().zip(answers).find(|(_, answer)| answer.as_ref().is_ok_and(is_foreign));
    found.map_or(Ok(()), |(peer, _)| Err(FoundingError::OtherCluster { peer: peer.clone() }))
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
        let JoinAnswer { members, directories, .. } = match answer {
            Ok(answer) if answer.cluster == cluster => answer,
            Err(DialError::Refused(HelloRefusal::Starting)) => continue,
            other => {
                let reason = other
                    .err()
                    .map_or("it is in another cluster".into(), |error| error.to_string());
                missing.push(format!("{peer}: {reason}"));
                continue;
            }
        };
        let peer = peer.clone();
        let member = members.iter().find(|member| member.id == own);
        if member.is_none() && !members.is_empty() {
            return Err(JoinError::Removed { peer, member: own });
        }
        // A peer that has restarted without a majority may not have applied the member list again.
        if member.is_some_and(has_run) || directories.contains_key(&own) {
            return Err(JoinError::RanBefore { peer, member: own });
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
    members_in(ask_any_version(dialer, url, Hello::Join { format: FormatVersion::CURRENT }).await?)
}

fn members_in(answer: HelloAnswer) -> Result<JoinAnswer, DialError> {
    match answer {
        HelloAnswer::Members(answer) => Ok(answer),
        HelloAnswer::Refused(refusal) => Err(DialError::Refused(refusal)),
        HelloAnswer::Welcome => Err(DialError::UnexpectedResponse { request: "join request" }),
    }
}

pub(super) fn find(members: &[Member], own_urls: &[String]) -> Option<Member> {
    let own = |url: &String| own_urls.iter().any(|u| host_and_port(u) == host_and_port(url));
    members.iter().find(|member| member.peer_urls.iter().any(own)).cloned()
}

fn is_running(cluster: ClusterId, answer: &JoinAnswer) -> bool {
    answer.cluster == cluster && answer.members.iter().any(has_run)
}

fn has_run(member: &Member) -> bool {
    !member.client_urls.is_empty()
}

/// How long one member may take to answer.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an initial member may take to accept a connection, and the least time that it has to respond.
const FOUNDER_ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// Between rounds.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
