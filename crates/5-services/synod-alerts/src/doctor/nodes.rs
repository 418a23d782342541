//! Findings about nodes: quorum, membership, disks and history. Uses etcd's metric names where they exist.

use std::time::Duration;

use synod_base::readable::{about, count, size};

use super::{Finding, NodeDiagnostics, note, problem};
use crate::scrape::{Scrape, Selector};

pub(super) fn findings(nodes: &[NodeDiagnostics]) -> Vec<Finding> {
    let answers = || nodes.iter().filter_map(|node| node.pages.as_ref().ok());
    let leader = answers().find(|[_, scrape]| scrape.is_set("etcd_server_is_leader"));
    let has_leader = nodes.iter().any(NodeDiagnostics::has_leader);
    let mut found = Vec::from_iter(lost_data(nodes).or_else(|| several_leaders(nodes)));
    if !has_leader && answers().next().is_some() {
        found.push(no_leader(nodes));
    }
    for node in nodes {
        match &node.pages {
            Err(reason) => found.push(down(node, reason, has_leader)),
            Ok(pages @ [_, scrape]) => {
                let name = name(node);
                found.extend(super::slow_nodes::finding(&name, scrape));
                if let Some(finding) = wrong_address(node, scrape) {
                    found.push(finding);
                } else if has_leader && !node.has_leader() {
                    let what = format!("{name} is running but cannot reach the leader.");
                    found.push(problem(what, PEER_PORTS_ADVICE));
                } else if let Some([earlier, _]) = leader {
                    found.extend(lag(&name, scrape, earlier));
                }
                found.extend(foreign_callers(&name, scrape));
                found.extend(super::security::findings(&name, scrape));
                found.extend(space(&name, scrape));
                found.extend(descriptors(&name, scrape));
                found.extend(damage(&name, scrape));
                found.extend(slow_wal(&name, pages));
                found.extend(super::saturation::findings(&name, pages));
                found.extend(super::clocks::finding(&name, scrape));
            }
        }
    }
    found.extend(overdue_backup(answers().map(|[_, scrape]| scrape)));
    found.extend(old_cut(answers().map(|[_, scrape]| scrape)));
    if answers().any(|[_, scrape]| scrape.is_set("synod_backup_partial")) {
        found.push(problem(
            "The newest backup is partial: partitions were unavailable or damaged.".to_owned(),
            "`synod backups verify FILE` names them. Start their nodes or give them up with `synod \
             give-up`, and take another backup.",
        ));
    }
    found.extend(super::backup_files::findings(nodes));
    found.extend(even_voters(voters(nodes).count()));
    found.extend(leader.or(answers().next()).and_then(|[_, scrape]| history(scrape)));
    found
}

fn several_leaders(nodes: &[NodeDiagnostics]) -> Option<Finding> {
    let leads = |pages: &[Scrape; 2]| pages.iter().all(|page| page.is_set("etcd_server_is_leader"));
    let leaders = nodes.iter().filter(|node| node.pages.as_ref().is_ok_and(leads));
    let names = Vec::from_iter(leaders.map(name));
    let what = format!("These nodes each lead a cluster of their own: {}.", names.join(", "));
    let advice = "If one was started on an empty data directory, it has founded a second cluster. Stop \
                  it, save what clients have written to it, and replace it as a member of the first.";
    (names.len() > 1).then(|| problem(what, advice))
}

fn foreign_callers(name: &str, scrape: &Scrape) -> Option<Finding> {
    let what =
        format!("Another cluster is running, and expects a member at the address of {name}.");
    let advice = "Clients may be writing to both. If this node has lost its disk, it has founded a second \
                  cluster: stop it, and replace it as a member of the first. After a recovery or a \
                  restore, stop the old members. The node's log names their addresses.";
    scrape.is_set("synod_peer_foreign_callers").then(|| problem(what, advice))
}

fn wrong_address(node: &NodeDiagnostics, scrape: &Scrape) -> Option<Finding> {
    let name = name(node);
    if scrape.is_set("synod_data_directory_superseded") {
        return Some(problem(
            format!(
                "The node at {} is an outdated copy of {name}, which has moved.",
                node.endpoint
            ),
            "The members reject it. Stop it, and do not start it again.",
        ));
    }
    let listed = node.member.as_ref().and_then(|member| member.peer_urls.first());
    let listed = listed.map_or("another one", String::as_str);
    let what = format!("{name} is not known at its address: the members dial {listed}.");
    let advice = "If it has moved, stop it, run `synod members move`, and start it again. Otherwise check \
                  --listen-peer, and what lies between that address and the node.";
    scrape.is_set("synod_peer_address_unknown").then(|| problem(what, advice))
}

fn damage(name: &str, scrape: &Scrape) -> Vec<Finding> {
    let mut found = Vec::new();
    if scrape.is_set("synod_storage_damaged") {
        found.push(problem(
            format!("A file of {name} is corrupt, and the node cannot be rebuilt safely."),
            "Its log says why. Start the members that are down, and give every table three \
             replicas. Otherwise restore a backup.",
        ));
    }
    if scrape.is_set("synod_replicas_differ") {
        found.push(problem(
            "The replicas of a partition differ, and no majority of them agrees.".to_owned(),
            "The console's nodes page names the partition. Restore its table from a backup.",
        ));
    }
    found
}

/// A schedule is behind once it has missed a whole interval, or has failed without ever succeeding.
fn overdue_backup<'a>(mut scrapes: impl Iterator<Item = &'a Scrape>) -> Option<Finding> {
    let what = scrapes.find_map(|scrape| {
        let interval = scrape.value("synod_backup_interval_seconds").filter(|time| *time > 0.0)?;
        let age =
            scrape.value("synod_backup_age_seconds").filter(|age| *age > 2.0 * interval + 5.0)?;
        if age > NEVER_SECONDS {
            let has_failed = scrape.value("synod_backup_failures_total")? > 0.0;
            return has_failed.then(|| "No scheduled backup has succeeded.".to_owned());
        }
        let [age, interval] = [age, interval].map(|time| about(Duration::from_secs(time as u64)));
        Some(format!("The last good backup is {age} old, but one is due every {interval}."))
    })?;
    let advice = "The nodes that have --backup-to log the reason. `synod backups create LOCATION` \
                  takes a backup now.";
    Some(problem(what, advice))
}

/// Every node with a recovery window hears of each cut, so the lowest age is the true one.
fn old_cut<'a>(scrapes: impl Iterator<Item = &'a Scrape>) -> Option<Finding> {
    let ages = scrapes.filter_map(|scrape| scrape.value("synod_backup_cut_age_seconds"));
    let age = ages.reduce(f64::min).filter(|age| *age > MAX_CUT_AGE_SECONDS)?;
    let age = about(Duration::from_secs(age as u64));
    let advice = "It needs a location that takes writes, a leader for every partition, and a finished \
                  base. `synod backups list LOCATION` shows what can be restored.";
    Some(problem(
        format!("The continuous backup has had no new moment to restore for {age}."),
        advice,
    ))
}

/// A failover takes half of this.
const MAX_CUT_AGE_SECONDS: f64 = 60.0;

/// An age of 50 years is counted from 1970, because there was no backup.
const NEVER_SECONDS: f64 = 50.0 * 365.0 * 86_400.0;

fn lost_data(nodes: &[NodeDiagnostics]) -> Option<Finding> {
    let selector = Selector::all("synod_member_lost_data");
    let pages = nodes.iter().filter_map(|node| node.pages.as_ref().ok());
    let series = pages.flat_map(|[_, scrape]| scrape.series(&selector, ""));
    let ids =
        series.filter_map(|(mut labels, value)| labels.remove("member").filter(|_| value == 1.0));
    // A node that has crashed may not list the members until it has a leader again.
    let are_members_unknown = voters(nodes).count() == 0;
    let name_of = |id: String| {
        let has_id = |node: &&NodeDiagnostics| {
            node.member.as_ref().is_some_and(|own| own.id.to_string() == id)
        };
        let known = nodes.iter().find(has_id).map(name);
        known.or(are_members_unknown.then_some(id))
    };
    let mut lost: Vec<String> = ids.filter_map(name_of).collect();
    lost.sort();
    lost.dedup();
    let majority =
        if are_members_unknown { "If they are a majority," } else { "They are a majority, so" };
    let what = format!(
        "These members were started with an empty data directory under their old ID, and the \
         others reject them: {}.",
        lost.join(", ")
    );
    match lost.len() {
        0 => None,
        count if 2 * count > voters(nodes).count() => Some(problem(
            format!("{what} {majority} there are two clusters with different data."),
            "Stop the clients, and run `synod backups create --stale` against a member that kept its \
             data. To return to that data, create a new cluster with `synod backups restore`. \
             To keep the new data, replace the members that kept the old data.",
        )),
        _ => Some(problem(
            what,
            "Replace each of them: run `synod members remove`, empty its data directory, and run \
             `synod members add`.",
        )),
    }
}

fn no_leader(nodes: &[NodeDiagnostics]) -> Finding {
    let what = "The cluster has no leader and cannot accept writes.";
    let (all, up) = (voters(nodes).count(), voters(nodes).filter(|n| n.pages.is_ok()).count());
    let needed = all / 2 + 1;
    let start = "Start the members that are down. If a majority is permanently lost, save what is \
        left with `synod backups create --stale`, stop the survivors, and run `synod recover` with \
        the data directories of all of them.";
    match all {
        0 => {
            let failures: String = nodes.iter().filter_map(connection_failures).collect();
            problem(format!("{what}{failures}"), start)
        }
        _ if up >= needed => problem(
            format!("{what} Enough voters are running to elect a leader."),
            PEER_PORTS_ADVICE,
        ),
        _ => problem(
            format!("{what} It needs {needed} of its {all} voters but has {up} running."),
            start,
        ),
    }
}

/// A node that has restarted without a majority does not list its members, but its metrics name them.
fn connection_failures(node: &NodeDiagnostics) -> Option<String> {
    let [_, scrape] = node.pages.as_ref().ok()?;
    let selector = Selector::all("synod_peer_connection_failures_total");
    let failed = scrape.series(&selector, "").filter(|(_, failures)| *failures > 0.0);
    let members = Vec::from_iter(failed.filter_map(|(mut labels, _)| labels.remove("member")));
    (!members.is_empty())
        .then(|| format!(" Connections from {} to {} have failed.", name(node), members.join(", ")))
}

fn down(node: &NodeDiagnostics, reason: &str, has_leader: bool) -> Finding {
    let (name, endpoint) = (name(node), &node.endpoint);
    let Some(member) = &node.member else {
        let advice = "Start the node (`synod up` starts one on this machine), or specify another \
            with --endpoints. If it uses TLS, see --cacert, --cert and --key.";
        return problem(format!("{endpoint} is unreachable: {reason}."), advice);
    };
    let what = match endpoint.as_str() {
        // Only initial members have a name before they start.
        "" if !member.name.is_empty() => format!(
            "Initial member {name} has never started in this cluster. If the others were started \
             on empty data directories, it may hold earlier data."
        ),
        "" => format!("Member {name} was added but has never started."),
        _ => format!("{name} is unreachable at {endpoint}: {reason}."),
    };
    let remove = match has_leader {
        true => format!("If it is permanently lost, run `synod members remove {}`.", member.id),
        false => "It cannot be removed while the cluster has no leader.".into(),
    };
    problem(what, format!("Start it, or check its log to see why it stopped. {remove}"))
}

fn lag(name: &str, scrape: &Scrape, leader_earlier: &Scrape) -> Option<Finding> {
    let committed = leader_earlier.value("etcd_server_proposals_committed_total")?;
    let behind = committed - scrape.value("etcd_server_proposals_applied_total")?;
    let entries = count(behind as u64);
    let what = format!(
        "{name} is more than a second behind the leader (entries not yet applied: {entries})."
    );
    let advice = "This is normal shortly after a start. If it persists, check the node's disk, \
        load and network.";
    (behind > 0.0).then(|| problem(what, advice))
}

impl NodeDiagnostics {
    /// Whether its disk or its quota is full or nearly full.
    #[must_use]
    pub fn is_short_of_space(&self) -> bool {
        self.pages.as_ref().is_ok_and(|[_, scrape]| space(&name(self), scrape).next().is_some())
    }
}

/// The default quota is the disk, so a disk problem suppresses the quota finding.
fn space(name: &str, scrape: &Scrape) -> impl Iterator<Item = Finding> {
    let disk = refused_files(name, scrape)
        .or_else(|| disk(name, scrape))
        .or_else(|| few_inodes(name, scrape));
    let is_disk_problem = disk.as_ref().is_some_and(|disk| disk.is_problem);
    disk.into_iter().chain(quota(name, scrape).filter(|_| !is_disk_problem))
}

/// The reasons for which a disk with free bytes takes no more data.
fn refused_files(name: &str, scrape: &Scrape) -> Option<Finding> {
    if scrape.is_set("synod_disk_inodes_full") {
        let rejected = match scrape.is_set("synod_disk_full") {
            true => "writes",
            false => "new records, files, rows and Redis keys",
        };
        let what = format!("The disk of {name} is out of inodes, so the node rejects {rejected}.");
        return Some(problem(what, INODES_ADVICE));
    }
    let ((free, all), blocked) = (scrape.disk()?, scrape.value("synod_disk_blocked_replicas")?);
    let what = format!("The disk of {name} refuses segment files, although it has free space.");
    let advice = "Check the user's disk quota, and the kernel's log for a full directory index. \
        Delete files or topics.";
    (blocked > 0.0 && free >= all * MIN_FREE_RATIO).then(|| problem(what, advice))
}

fn few_inodes(name: &str, scrape: &Scrape) -> Option<Finding> {
    let (free, all) = (scrape.value("synod_disk_free_inodes")?, scrape.value("synod_disk_inodes")?);
    let inodes = format!("{} of {} free", count(free as u64), count(all as u64));
    let what = format!("The disk of {name} is nearly out of inodes: {inodes}.");
    (free < all * MIN_FREE_RATIO).then(|| problem(what, INODES_ADVICE))
}

const INODES_ADVICE: &str = "Each file or object above 16 KiB and each segment of a topic takes an \
    inode (`df -i`). Delete some, remove other programs' files, or enlarge the file system.";

fn disk(name: &str, scrape: &Scrape) -> Option<Finding> {
    let advice = format!(
        "Free up space on that disk, or delete topics, files, Redis keys, rows, tables or keys. {}",
        space_advice(scrape)
    );
    if scrape.is_set("synod_disk_full") {
        let usage = disk_usage(scrape).unwrap_or_default();
        let what = format!("The disk of {name} is full, so the node rejects writes.{usage}");
        return Some(problem(what, advice));
    }
    if scrape.is_set("synod_disk_bulk_full") {
        let what = format!(
            "The disk of {name} is full for topics, files, rows and Redis keys. Keys, leases and \
             registrations are still accepted.{}",
            disk_usage(scrape).unwrap_or_default()
        );
        return Some(problem(what, advice));
    }
    let (free, all) = scrape.disk()?;
    let space = format!("{} of {} free", size(free as u64), size(all as u64));
    let what = format!("The disk of {name} is nearly full: {space}.");
    (free < all * MIN_FREE_RATIO).then_some(Finding {
        is_problem: free < AMPLE_BYTES,
        what,
        advice,
    })
}

/// Shows whether Synod or something else has filled a disk, and why free space may not be enough.
fn disk_usage(scrape: &Scrape) -> Option<String> {
    let ((free, all), own) = (scrape.disk()?, scrape.value("synod_disk_bytes")?);
    let [free, all, own] = [free, all, own].map(|bytes| size(bytes as u64));
    Some(format!(
        " Synod's files take {own} of {all}, and {free} is free: too little for the reserve \
        (--disk-reserve-bytes) and the storage engine's compactions."
    ))
}

fn descriptors(name: &str, scrape: &Scrape) -> Option<Finding> {
    let what = format!(
        "{name} ran out of file descriptors for clients in the last minute, so it refuses new \
         connections or closes them early."
    );
    let advice = "Close idle connections, or raise the node's limit of open files (`ulimit -n`).";
    scrape.is_set("synod_file_descriptors_exhausted").then(|| problem(what, advice))
}

fn quota(name: &str, scrape: &Scrape) -> Option<Finding> {
    let (stored, quota) =
        scrape.quota().filter(|(stored, quota)| *stored > quota * QUOTA_WARNING_RATIO)?;
    let how = if stored > quota { "over its quota and rejects writes" } else { "near its quota" };
    let what = format!("{name} is {how}: {} of {}.", size(stored as u64), size(quota as u64));
    Some(problem(what, format!("Delete data, or raise --quota-bytes. {}", space_advice(scrape))))
}

fn slow_wal(name: &str, [earlier, scrape]: &[Scrape; 2]) -> Option<Finding> {
    let log = [Selector::all("etcd_disk_wal_fsync_duration_seconds")];
    let total = scrape.buckets(&log)?;
    let recent = total.since(&earlier.buckets(&log)?);
    let advice = "Every write waits for the WAL. Use a faster disk, or one that nothing else uses.";
    let slow = format!("more than {} ms", SLOW_SECONDS * 1e3);
    if recent.count() >= MIN_SAMPLES_P50 && recent.percentile(50.0)? > SLOW_SECONDS {
        return Some(problem(
            format!("{name} has slow write-ahead log (WAL) writes: most take {slow}."),
            advice,
        ));
    }
    let what =
        format!("Since {name} started, over 1% of its write-ahead log (WAL) writes took {slow}.");
    (total.count() >= MIN_SAMPLES_P99 && total.percentile(99.0)? > SLOW_SECONDS)
        .then(|| note(what, advice))
}

fn even_voters(voters: usize) -> Option<Finding> {
    let fewer = voters.checked_sub(1).filter(|_| voters.is_multiple_of(2))?;
    let what = format!(
        "The cluster has {voters} voters, which tolerate no more failures than {fewer} would."
    );
    Some(problem(
        what,
        "Use an odd number of voters: run `synod members add` or `synod members remove`.",
    ))
}

fn history(scrape: &Scrape) -> Option<Finding> {
    let (revision, first) =
        (scrape.value("synod_revision")?, scrape.value("synod_compact_revision")?);
    // Keys that were written only once have no history to compact.
    let is_long = revision - first - scrape.value("synod_keys")? > LONG_HISTORY_REVISIONS;
    let what = if first <= 1.0 {
        let kept = count(revision as u64);
        format!("History has never been compacted: all {kept} revisions use memory and disk space.")
    } else if scrape.is_set("synod_history_unbounded") {
        let kept = count((revision - first) as u64);
        format!("History is no longer compacted: {kept} revisions use memory and disk space.")
    } else {
        return None;
    };
    let advice = format!(
        "{} With --keep-history 1h, the nodes compact automatically.",
        compaction_advice(scrape)
    );
    is_long.then(|| problem(what, advice))
}

/// A compaction shrinks only the key-value store, whose size older nodes do not report.
fn space_advice(scrape: &Scrape) -> String {
    match scrape.value("synod_kv_bytes").zip(scrape.quota()) {
        Some((kv, (stored, quota))) if kv < stored.min(quota) / 2.0 => format!(
            "Redis keys, tables, topics and files take {}, and the key-value store {}.",
            size((stored - kv) as u64),
            size(kv as u64)
        ),
        _ => compaction_advice(scrape),
    }
}

fn compaction_advice(scrape: &Scrape) -> String {
    let revision = scrape.value("synod_revision").map_or("REVISION".into(), |n| n.to_string());
    format!("`synod compact {revision}` discards old revisions of keys.")
}

fn voters(nodes: &[NodeDiagnostics]) -> impl Iterator<Item = &NodeDiagnostics> {
    nodes.iter().filter(|node| node.member.as_ref().is_some_and(|member| !member.is_learner))
}

fn name(node: &NodeDiagnostics) -> String {
    match &node.member {
        Some(member) if member.name.is_empty() => member.id.to_string(),
        Some(member) => member.name.clone(),
        None => node.endpoint.clone(),
    }
}

const PEER_PORTS_ADVICE: &str = "Check that the members can reach each other's peer ports. \
    Their logs show the connection errors.";
/// Less free space is a problem, or only a note if it is still at least `AMPLE_BYTES`.
const MIN_FREE_RATIO: f64 = 0.1;
const AMPLE_BYTES: f64 = (2_u64 << 30) as f64;
const QUOTA_WARNING_RATIO: f64 = 0.8;
/// A histogram bucket boundary, so the comparison does not depend on interpolation.
const SLOW_SECONDS: f64 = 0.064;
/// A percentile of fewer samples is not meaningful.
const MIN_SAMPLES_P50: f64 = 2.0;
const MIN_SAMPLES_P99: f64 = 100.0;
/// Uncompacted revisions beyond one per key.
const LONG_HISTORY_REVISIONS: f64 = 100_000.0;
