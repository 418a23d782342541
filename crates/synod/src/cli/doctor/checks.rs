//! Asks each node which checks its protocols declare, runs them, and merges the findings of the nodes.

use futures_util::future::join_all;
use serde_json::Value;
use synod::alerts::doctor::{Diagnostics, Finding};
use synod_console::{CHECKS_PATH, Check};

use super::{has_keys, released, within};
use crate::cli::admin_api::{Api, Resource};
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::http;

pub(super) type Decode = fn(Value) -> serde_json::Result<Vec<Finding>>;

/// Where one node runs a check.
struct Target {
    endpoint: String,
    path: String,
    decode: Decode,
}

pub(super) async fn examine(
    cluster: &Cluster,
    all: &mut Diagnostics,
) -> Result<Vec<Finding>, Failure> {
    let (api, mut findings) = (Api::new(cluster)?, Vec::new());
    for (check, targets) in discover(&api, all).await {
        let runs = targets.iter().map(|target| run(&api, &check, target));
        let mut answers = Vec::new();
        if check.is_cluster_wide {
            for run in runs {
                answers = vec![run.await];
                if answers[0].is_ok() {
                    break;
                }
            }
        } else {
            answers = join_all(runs).await;
        }
        if let Some(Err(why)) = answers.iter().find(|answer| answer.is_err()) {
            let endpoints = Vec::from_iter(targets.into_iter().map(|target| target.endpoint));
            match &check.key_prefix {
                // The feature is not in use, and the server may be an etcd.
                Some(prefix) if !has_keys(cluster, &endpoints, prefix).await? => {}
                _ => all.unseen.push((check.subject.leak(), why.clone())),
            }
        }
        findings.extend(merge(answers.into_iter().flatten().collect()));
    }
    Ok(findings)
}

/// Nodes may differ in their versions and protocols.
async fn discover(api: &Api, all: &mut Diagnostics) -> Vec<(Check, Vec<Target>)> {
    let nodes = all.nodes.iter().filter(|node| node.pages.is_ok());
    let lists = join_all(nodes.clone().map(|node| list(api, &node.endpoint))).await;
    let failure = lists.iter().find_map(|list| list.as_ref().err());
    all.unseen.extend(failure.map(|why| ("protocols", why.clone())));
    let mut checks: Vec<(Check, Vec<Target>)> = Vec::new();
    for (node, list) in nodes.zip(lists) {
        for (check, path, decode) in list.unwrap_or_default() {
            if check.key_prefix.is_some() && !node.has_leader() {
                continue;
            }
            let target = Target { endpoint: node.endpoint.clone(), path, decode };
            match checks.iter_mut().find(|(known, _)| *known == check) {
                Some((_, targets)) => targets.push(target),
                None => checks.push((check, vec![target])),
            }
        }
    }
    checks
}

async fn list(api: &Api, endpoint: &str) -> Result<Vec<(Check, String, Decode)>, String> {
    let asked = http::ask(endpoint, CHECKS_PATH, &api.access, None, MAX_LIST_BYTES);
    let (status, body) = within(api.timeout, asked).await?;
    if status == hyper::StatusCode::NOT_FOUND {
        return Ok(released::checks());
    }
    let checks: Vec<Check> = serde_json::from_slice(&body)
        .map_err(|_| format!("unexpected response ({status}) from {endpoint}"))?;
    let decode: Decode = serde_json::from_value;
    let locate = |(index, check)| (check, format!("{CHECKS_PATH}/{index}"), decode);
    Ok(checks.into_iter().enumerate().map(locate).collect())
}

async fn run(api: &Api, check: &Check, target: &Target) -> Result<Vec<Finding>, String> {
    let api = Api { endpoints: vec![target.endpoint.clone()], access: api.access.clone(), ..*api };
    let resource = Resource {
        path: &target.path,
        read_key: &check.permission_key,
        status_command: "synod doctor",
        change_timeout: api.timeout,
    };
    (target.decode)(api.read(&resource).await?).map_err(|error| error.to_string())
}

/// Merges as the documentation of [`Check`] says.
fn merge(by_node: Vec<Vec<Finding>>) -> Vec<Finding> {
    let is_same = |a: &Finding, b: &Finding| {
        (a.is_problem, &a.advice) == (b.is_problem, &b.advice)
            && a.what.split(NODES).next() == b.what.split(NODES).next()
    };
    let (total, mut merged) = (by_node.len(), Vec::<(Finding, usize)>::new());
    for findings in by_node {
        let earlier = merged.len();
        for finding in findings {
            match merged[..earlier].iter_mut().find(|(first, _)| is_same(first, &finding)) {
                Some((_, count)) => *count += 1,
                None => merged.push((finding, 1)),
            }
        }
    }
    let counted = merged.into_iter().map(|(finding, count)| Finding {
        what: finding.what.replacen(NODES, &format!("{count} of {total} nodes"), 1),
        ..finding
    });
    counted.collect()
}

const NODES: &str = "{nodes}";
const MAX_LIST_BYTES: usize = 1024 * 1024;
