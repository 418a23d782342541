//! Checks an etcd: its data from a snapshot, and the flags and calls of each member that the URL names.

use std::ops::ControlFlow;

use serde_json::Value;
use synod::kv::Event;
use synod_base::limits::{LARGEST_REQUEST_BYTES, MAX_REQUEST_BYTES};
use synod_base::{Revision, teams};
use synod_state::auth::AuthCommand;
use synod_state::kv::follow::UNMOVABLE_PREFIX;

use super::{INDEX_KEY_BYTES, MAX_RESPONSE_BYTES, Report, TIMEOUT};
use crate::cli::moving::Source;
use crate::cli::moving::etcd::{Etcd, EtcdError, count_keys};
use crate::cli::{Failure, Outcome, http, output};

pub(super) async fn check(source: &Source, report: &mut Report) -> Outcome {
    let etcd = Etcd::connect(source, TIMEOUT)?;
    check_data(&etcd, report).await?;
    for endpoint in &etcd.url.endpoints {
        let mut pages = [None, None];
        for (page, path) in pages.iter_mut().zip(["/metrics", "/debug/vars"]) {
            let get = http::get(endpoint, path, &etcd.url.access, MAX_RESPONSE_BYTES);
            let response = tokio::time::timeout(TIMEOUT, get).await.ok().flatten();
            *page = response.filter(|(status, _)| status.is_success()).map(|(_, body)| body);
        }
        let [metrics, variables] = pages;
        match metrics {
            Some(metrics) => check_calls(&String::from_utf8_lossy(&metrics), report),
            None => report.skip("calls, because /metrics is not served", endpoint),
        }
        let variables = variables.and_then(|body| serde_json::from_slice::<Value>(&body).ok());
        match variables.as_ref().and_then(|all| all["cmdline"].as_array()) {
            Some(words) => check_flags(words, report),
            None => report.skip("flags, because /debug/vars is not served", endpoint),
        }
    }
    report
        .skip("settings in the environment or a file; `synod etcd` names those that it lacks", "");
    Ok(())
}

async fn check_data(etcd: &Etcd, report: &mut Report) -> Result<(), EtcdError> {
    let (remote, now) = (&etcd.remote, Revision(0));
    let keys = count_keys(remote, "", now).await?;
    if count_keys(remote, UNMOVABLE_PREFIX, now).await? > 0 {
        report.lacks("keys under a reserved prefix", UNMOVABLE_PREFIX);
    } else if count_keys(remote, "synod/", now).await? > 0 {
        report.note("Synod will take the keys under synod/ for its own records", "");
    }
    if remote.member_list().await?.1.len() > etcd.url.endpoints.len() {
        report.skip("the calls and flags of members that the URL does not name", "");
    }
    if remote.is_auth_enabled().await? {
        report.note("etcd requires a login, so enable authentication in Synod before the move", "");
    }
    let snapshot = etcd.snapshot().await?;
    match snapshot.users() {
        Ok((_, commands)) => check_roles(&commands, report),
        Err(error) => report.lacks("users or roles", &error.to_string()),
    }
    let (mut versions, mut name_bytes, mut deletions) = (0, 0, 0);
    let scan = snapshot.events(&mut |_, Event { kv, .. }| {
        let bytes = kv.key.len() + kv.value.len() + VERSION_BYTES as usize;
        versions += 1;
        name_bytes += kv.key.len() as u64;
        deletions += u64::from(kv.version == 0);
        report.disk_bytes += bytes as u64;
        if bytes > LARGEST_REQUEST_BYTES {
            report.lacks("values above 10 MiB", &String::from_utf8_lossy(&kv.key));
        } else if bytes > MAX_REQUEST_BYTES {
            let key = String::from_utf8_lossy(&kv.key);
            report.note("raise --max-request-bytes to write these keys again", &key);
        }
        ControlFlow::Continue(())
    });
    scan.map_err(Failure::from)?;
    let key_bytes = INDEX_KEY_BYTES + name_bytes / u64::max(versions, 1);
    report.index_bytes = (keys + deletions) * key_bytes + versions * VERSION_BYTES;
    let [keys, versions, leases] =
        [keys, versions, snapshot.leases.len() as u64].map(output::count);
    report.source = format!("etcd with {keys} keys, {versions} versions and {leases} leases");
    Ok(())
}

/// An etcd that was restored from Synod's snapshot has the roles of its teams.
fn check_roles(commands: &[AuthCommand], report: &mut Report) {
    for command in commands {
        if let AuthCommand::RoleGrantPermission { role, permission } = command
            && let Some(team) = role.strip_prefix(teams::ROLE_PREFIX)
            && permission.range.key == teams::member_key(team)
        {
            report.note("teams do not move, so first delete these roles and their users", role);
        }
    }
}

fn check_calls(metrics: &str, report: &mut Report) {
    for line in metrics.lines().filter(|line| !line.ends_with(" 0")) {
        if line.starts_with("etcd_http_received_total") {
            report.lacks("calls", "the v2 API");
        }
        for method in ["Downgrade", "RangeStream"] {
            if line.starts_with("grpc_server_started_total") && line.contains(method) {
                report.lacks("calls", method);
            }
        }
    }
}

fn check_flags(words: &[Value], report: &mut Report) {
    let mut words = words.iter().filter_map(Value::as_str).peekable();
    while let Some(word) = words.next() {
        let Some(flag) = word.strip_prefix("--").or(word.strip_prefix('-')) else { continue };
        let (flag, value) = flag.split_once('=').unwrap_or_else(|| {
            (flag, words.next_if(|next| !next.starts_with('-')).unwrap_or("true"))
        });
        if crate::cli::etcd::is_unsupported(flag, value) {
            report.lacks("flags", &format!("--{flag}"));
        } else if CARRIED_FLAGS.contains(&flag) {
            report.note("give Synod the same settings", &format!("--{flag}={value}"));
        }
    }
}

/// Clients notice if these are missing.
const CARRIED_FLAGS: [&str; 4] =
    ["max-request-bytes", "max-txn-ops", "auto-compaction-mode", "auto-compaction-retention"];
/// What a version takes in the index, and on disk beside its key and value.
const VERSION_BYTES: u64 = 48;
