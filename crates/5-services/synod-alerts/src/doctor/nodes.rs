//! What the doctor says of the nodes: majority, members, disks, history. It reads metrics by etcd's names
//! where there are such.

use synod_base::readable::{count, size};

use super::{Examined, Finding, note, problem};
use crate::page::{Page, Selector};

pub(super) fn findings(nodes: &[Examined]) -> Vec<Finding> {
    let answers = || nodes.iter().filter_map(|node| node.pages.as_ref().ok());
    let leader = answers().find(|[_, page]| page.says("etcd_server_is_leader"));
    let has_leader = nodes.iter().any(Examined::has_leader);
    let mut found = Vec::from_iter(lost_data(nodes));
    if !has_leader && answers().next().is_some() {
        found.push(no_leader(nodes));
    }
    for node in nodes {
        match &node.pages {
            Err(reason) => found.push(down(node, reason)),
            Ok(pages @ [_, page]) => {
                let name = name(node);
                if has_leader && !node.has_leader() {
                    let what = format!("{name} is running but cannot reach the leader.");
                    found.push(problem(what, PEER_PORTS));
                } else if let Some([earlier, _]) = leader {
                    found.extend(lag(&name, page, earlier));
                }
                found.extend(room(&name, page));
                found.extend(slow_log(&name, pages));
            }
        }
    }
    found.extend(even_voters(voters(nodes).count()));
    found.extend(leader.or(answers().next()).and_then(|[_, page]| history(page)));
    found
}

fn lost_data(nodes: &[Examined]) -> Option<Finding> {
    let is_reported = |node: &&Examined| {
        let Some(member) = &node.member else { return false };
        let series = format!("synod_member_lost_data{{member=\"{}\"}}", member.id);
        let mut pages = nodes.iter().filter_map(|node| node.pages.as_ref().ok());
        series.parse().is_ok_and(|series| pages.any(|[_, page]| page.sum(&series) == Some(1.0)))
    };
    let mut lost: Vec<String> = nodes.iter().filter(is_reported).map(name).collect();
    lost.sort();
    let what = format!(
        "These members were started with an empty data directory under their old ID, and the \
         others reject them: {}.",
        lost.join(", ")
    );
    match lost.len() {
        0 => None,
        count if 2 * count > voters(nodes).count() => Some(problem(
            format!("{what} They are a majority, so there are two clusters with different data."),
            "Stop the clients, and run `synod snapshot save` against a member that kept its data. \
             To return to that data, create a new cluster from the snapshot with `synod restore`. \
             To keep the new data, replace the members that kept the old data.",
        )),
        _ => Some(problem(
            what,
            "Replace each of them: run `synod member remove`, empty its data directory, and run \
             `synod member add`.",
        )),
    }
}

fn no_leader(nodes: &[Examined]) -> Finding {
    let what = "The cluster has no leader and cannot accept writes.";
    let (all, up) = (voters(nodes).count(), voters(nodes).filter(|n| n.pages.is_ok()).count());
    let needed = all / 2 + 1;
    let start = "Start the members that are down. If a majority is permanently lost, run `synod \
        snapshot save` against a running member and create a new cluster with `synod restore`.";
    match all {
        0 => problem(what, start),
        _ if up >= needed => {
            problem(format!("{what} Enough voters are running to elect a leader."), PEER_PORTS)
        }
        _ => problem(
            format!("{what} It needs {needed} of its {all} voters but has {up} running."),
            start,
        ),
    }
}

fn down(node: &Examined, reason: &str) -> Finding {
    let (name, endpoint) = (name(node), &node.endpoint);
    let Some(member) = &node.member else {
        let advice = "Start the node (`synod up` starts one on this machine), or specify another \
            with --endpoints. If it uses TLS, see --cacert, --cert and --key.";
        return problem(format!("{endpoint} is unreachable: {reason}."), advice);
    };
    let what = match endpoint.as_str() {
        "" => format!("Member {name} was added but has never started."),
        _ => format!("{name} is unreachable at {endpoint}: {reason}."),
    };
    let remove = format!("If it is permanently lost, run `synod member remove {}`.", member.id);
    problem(what, format!("Start it, or check its log to see why it stopped. {remove}"))
}

fn lag(name: &str, page: &Page, leader_earlier: &Page) -> Option<Finding> {
    let committed = leader_earlier.value("etcd_server_proposals_committed_total")?;
    let behind = committed - page.value("etcd_server_proposals_applied_total")?;
    let entries = count(behind as u64);
    let what = format!(
        "{name} is more than a second behind the leader (entries not yet applied: {entries})."
    );
    let advice = "This is normal shortly after a start. If it persists, check the node's disk, \
        load and network.";
    (behind > 0.0).then(|| problem(what, advice))
}

/// Without a quota of its own a node has its disk for one, so a problem of the disk stands for both.
fn room(name: &str, page: &Page) -> impl Iterator<Item = Finding> {
    let disk = disk(name, page);
    let is_told = disk.as_ref().is_some_and(|disk| disk.is_problem);
    disk.into_iter().chain(quota(name, page).filter(|_| !is_told))
}

fn disk(name: &str, page: &Page) -> Option<Finding> {
    let advice = format!(
        "Free up space on that disk, or delete Redis keys, rows, tables or keys. {}",
        forget_history(page)
    );
    if page.says("synod_disk_full") {
        let usage = disk_usage(page).unwrap_or_default();
        let what = format!("The disk of {name} is full, so the node rejects writes.{usage}");
        return Some(problem(what, advice));
    }
    let (free, all) = page.disk()?;
    let room = format!("{} of {} free", size(free as u64), size(all as u64));
    let what = format!("The disk of {name} is nearly full: {room}.");
    (free < all * LEAST_FREE).then_some(Finding { is_problem: free < AMPLE_BYTES, what, advice })
}

/// Shows whether Synod or something else has filled a disk, and why free space may not be enough.
fn disk_usage(page: &Page) -> Option<String> {
    let ((free, all), own) = (page.disk()?, page.value("synod_disk_bytes")?);
    let [free, all, own] = [free, all, own].map(|bytes| size(bytes as u64));
    Some(format!(
        " Synod's files take {own} of {all}, and {free} is free: too little for the reserve \
        (--disk-reserve-bytes) and the storage engine's compactions."
    ))
}

fn quota(name: &str, page: &Page) -> Option<Finding> {
    let (stored, quota) = page.quota().filter(|(stored, quota)| *stored > quota * MOST_OF_QUOTA)?;
    let how = if stored > quota { "over its quota and rejects writes" } else { "near its quota" };
    let what = format!("{name} is {how}: {} of {}.", size(stored as u64), size(quota as u64));
    Some(problem(what, format!("Delete keys, or raise --quota-bytes. {}", forget_history(page))))
}

fn slow_log(name: &str, [earlier, page]: &[Page; 2]) -> Option<Finding> {
    let log = [Selector::all("etcd_disk_wal_fsync_duration_seconds")];
    let ever = page.buckets(&log)?;
    let lately = ever.since(&earlier.buckets(&log)?);
    let advice = "Every write waits for the WAL. Use a faster disk, or one that nothing else uses.";
    let slow = format!("more than {} ms", SLOW_SECONDS * 1e3);
    if lately.count() >= FEW_WRITES && lately.percentile(50.0)? > SLOW_SECONDS {
        return Some(problem(
            format!("{name} has slow write-ahead log (WAL) writes: most take {slow}."),
            advice,
        ));
    }
    let what =
        format!("Since {name} started, over 1% of its write-ahead log (WAL) writes took {slow}.");
    (ever.count() >= MANY_WRITES && ever.percentile(99.0)? > SLOW_SECONDS)
        .then(|| note(what, advice))
}

fn even_voters(voters: usize) -> Option<Finding> {
    let fewer = voters.checked_sub(1).filter(|_| voters.is_multiple_of(2))?;
    let what = format!(
        "The cluster has {voters} voters, which tolerate no more failures than {fewer} would."
    );
    Some(problem(
        what,
        "Use an odd number of voters: run `synod member add` or `synod member remove`.",
    ))
}

fn history(page: &Page) -> Option<Finding> {
    let (revision, first) = (page.value("synod_revision")?, page.value("synod_compact_revision")?);
    // Keys that were written once have no history to forget.
    let is_long = revision - page.value("synod_keys")? > LONG_HISTORY;
    let kept = count(revision as u64);
    let what = format!(
        "History has never been compacted: all {kept} revisions use memory and disk space."
    );
    let advice = format!(
        "{} With --keep-history 1h, the nodes compact automatically.",
        forget_history(page)
    );
    (first <= 1.0 && is_long).then(|| problem(what, advice))
}

fn forget_history(page: &Page) -> String {
    let revision = page.value("synod_revision").map_or("REVISION".into(), |n| n.to_string());
    format!("`synod compact {revision}` discards old revisions of keys.")
}

fn voters(nodes: &[Examined]) -> impl Iterator<Item = &Examined> {
    nodes.iter().filter(|node| node.member.as_ref().is_some_and(|member| !member.is_learner))
}

fn name(node: &Examined) -> String {
    match &node.member {
        Some(member) if member.name.is_empty() => member.id.to_string(),
        Some(member) => member.name.clone(),
        None => node.endpoint.clone(),
    }
}

const PEER_PORTS: &str = "Check that the members can reach each other's peer ports. Their logs \
    show the connection errors.";
/// Of a disk. Less is only worth a note while it is ample.
const LEAST_FREE: f64 = 0.1;
const AMPLE_BYTES: f64 = (2_u64 << 30) as f64;
const MOST_OF_QUOTA: f64 = 0.8;
/// The bound of a bucket, so nothing is guessed.
const SLOW_SECONDS: f64 = 0.064;
/// Fewer say nothing of a median, and of a 99th percentile.
const FEW_WRITES: f64 = 2.0;
const MANY_WRITES: f64 = 100.0;
/// In revisions.
const LONG_HISTORY: f64 = 100_000.0;
