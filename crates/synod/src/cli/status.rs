//! `synod status`: members, leader, term, revision, disk, memory, consensus protocol and version in a table.

mod tuning;

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use serde_json::{Value, json};
use synod::client::{EndpointStatus, Member, Remote};
use synod::{ConsensusProtocol, NodeId};
use synod_base::address::{self, host_and_port};
use synod_base::version::{Build, cluster_format_in};
use tokio::time::timeout;

use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::{Outcome, http, output};

/// Longest metrics page that is read, in bytes.
const MAX_METRICS_BYTES: usize = 4 * 1024 * 1024;

/// How long an answer may take before the nodes are asked one by one.
const PATIENCE: Duration = Duration::from_secs(1);

/// Show the nodes of a cluster with their roles and resource usage
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod status
  synod status --endpoints 127.0.0.1:2379,127.0.0.1:2389 --timeout 1s")]
pub struct Status {
    /// Show what self-tuning has decided on each node, and why
    #[arg(long)]
    tuning: bool,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// A node to ask: where it is, and who the members list says it is.
struct Node {
    /// With its scheme, if it has one.
    endpoint: String,
    member: Option<Member>,
}

impl Status {
    pub fn run(self) -> Outcome {
        block_on(async move {
            let cluster = self.cluster.connect()?;
            let listed = tokio::select! {
                listed = cluster.member_list() => listed.map_err(Failure::from),
                failure = self.lost_majority(&cluster) => Err(failure),
            };
            match listed {
                Ok((_, members)) => self.show(&self.nodes_of(members), None).await,
                // Without a majority each node still speaks for itself.
                Err(failure) => self.show(&self.known_nodes(&cluster).await, Some(failure)).await,
            }
        })
    }

    /// Returns only if so many voters are down that waiting for an election is pointless.
    async fn lost_majority(&self, cluster: &Remote) -> Failure {
        tokio::time::sleep(PATIENCE).await;
        let nodes = self.known_nodes(cluster).await;
        let answers = join_all(nodes.iter().map(|node| self.ask(node))).await;
        let (mut voter_count, mut down_count, mut has_leader) = (0, 0, false);
        for (node, answer) in nodes.iter().zip(answers) {
            let answer = answer.ok().flatten();
            has_leader |=
                answer.as_ref().is_some_and(|answer| answer.status.leader != NodeId::NONE);
            if node.member.as_ref().is_some_and(|member| !member.is_learner) {
                voter_count += 1;
                // In a new cluster, nobody has an endpoint before the first election.
                down_count += usize::from(answer.is_none() && !node.endpoint.is_empty());
            }
        }
        if has_leader || down_count == 0 || 2 * down_count < voter_count {
            return std::future::pending().await;
        }
        Failure::Failed(format!(
            "the cluster has no leader, and {down_count} of its {voter_count} voters do not answer; \
             run `synod doctor`"
        ))
    }

    /// The members that a node knows of without a leader, or else the given endpoints.
    async fn known_nodes(&self, cluster: &Remote) -> Vec<Node> {
        let configured = configured(&self.cluster.endpoints);
        let Ok(Ok((header, members))) = timeout(PATIENCE, cluster.known_members()).await else {
            return configured;
        };
        let mut nodes = self.nodes_of(members);
        // The node that has answered may not be reachable at its advertised address, or not have one yet.
        if let [given] = &configured[..] {
            let has_answered = |node: &&mut Node| node.member.iter().any(|m| m.id == header.member);
            nodes
                .iter_mut()
                .filter(has_answered)
                .for_each(|node| node.endpoint.clone_from(&given.endpoint));
        }
        nodes
    }

    fn nodes_of(&self, mut members: Vec<Member>) -> Vec<Node> {
        // Behind a container's published port, a node is not reached at its advertised address.
        let given = address::endpoints(&self.cluster.endpoints);
        if let ([only], 1) = (&mut members[..], given.len()) {
            only.client_urls = given;
        }
        if !self.json {
            super::member::sort_for_terminal(&mut members);
        }
        let node = |member: Member| {
            let endpoint = member.client_urls.first().cloned();
            Node { endpoint: endpoint.unwrap_or_default(), member: Some(member) }
        };
        members.into_iter().map(node).collect()
    }

    async fn ask(&self, node: &Node) -> Result<Option<Answer>, Failure> {
        if node.endpoint.is_empty() {
            return Ok(None);
        }
        let remote = self.cluster.connect_to(std::slice::from_ref(&node.endpoint))?;
        Ok(ask(&remote, &node.endpoint, &self.cluster).await)
    }

    /// Prints the table; fails with `failure` if there was one, or if no node answers.
    async fn show(&self, nodes: &[Node], failure: Option<Failure>) -> Outcome {
        let heading = match self.tuning {
            true => [&HEADING[..IDENTITY_COLUMNS], &tuning::HEADING].concat(),
            false => HEADING.to_vec(),
        };
        let mut rows = vec![Vec::from_iter(heading.into_iter().map(str::to_owned))];
        let (mut any, mut any_copy) = (false, false);
        let answers = join_all(nodes.iter().map(|node| self.ask(node))).await;
        for (node, answer) in nodes.iter().zip(answers) {
            let answer = answer?;
            any |= answer.is_some();
            any_copy |=
                answer.as_ref().and_then(|found| found.metrics.as_deref()).is_some_and(is_copy);
            if self.json {
                output::print_objects([self.object(node, answer.as_ref())])?;
            }
            let mut cells = row(node, answer.as_ref());
            if let Some(answer) = answer.filter(|_| self.tuning) {
                cells.truncate(IDENTITY_COLUMNS);
                cells.extend(tuning::cells(&answer.metrics.unwrap_or_default()));
            }
            rows.push(cells);
        }
        if any && !self.json {
            let mut out = io::stdout().lock();
            output::print_table(&mut out, &rows)?;
            if any_copy {
                writeln!(out, "\n{COPY_NOTE}")?;
            }
            out.flush()?;
        }
        match failure {
            Some(failure) => Err(failure),
            None if !any => {
                Err(Failure::Failed("no node responded; check that the nodes are running".into()))
            }
            None => Ok(()),
        }
    }

    fn object(&self, node: &Node, answer: Option<&Answer>) -> Value {
        let (member, status) = (node.member.as_ref(), answer.map(|answer| &answer.status));
        let metrics = answer.and_then(|answer| answer.metrics.as_deref());
        let id = status.map(|own| own.header.member).or(member.map(|own| own.id));
        let build = metrics.and_then(Build::from_metrics);
        let mut object = json!({
            "name": member.map(|own| &own.name),
            "id": id.map(|id| id.to_string()),
            "endpoint": host_and_port(&node.endpoint),
            "reachable": answer.is_some(),
            "role": status.map(role),
            "term": status.map(|own| own.term.0),
            "revision": status.map(|own| own.header.revision.0),
            "applied_index": status.map(|own| own.applied_index.0),
            "disk_bytes": status.map(|own| own.disk_bytes),
            "memory_bytes": metrics.and_then(resident_memory),
            "consensus": metrics.and_then(protocol).map(|own| own.to_string()),
            "version": build.as_ref().map(|own| &own.version),
            "commit": build.as_ref().map(|own| &own.commit),
            "format": build.as_ref().map(|own| own.format.0),
            "cluster_format": metrics.and_then(cluster_format_in).map(|own| own.0),
            "is_copy": metrics.map(is_copy),
            "errors": status.map(|own| &own.errors),
        });
        if self.tuning {
            object["tuning"] = metrics.map(tuning::object).into();
        }
        object
    }
}

const COPY_NOTE: &str = "This cluster is a restored copy, and touches nothing outside itself. To have \
    it replace its original, run `synod promote`.";

/// The columns up to the role, which `--tuning` shows too.
const IDENTITY_COLUMNS: usize = 4;

const HEADING: [&str; 14] = [
    "NAME",
    "ID",
    "ENDPOINT",
    "ROLE",
    "TERM",
    "REVISION",
    "APPLIED",
    "DISK",
    "MEMORY",
    "CONSENSUS",
    "VERSION",
    "COMMIT",
    "FORMAT",
    "ERRORS",
];

struct Answer {
    status: EndpointStatus,
    metrics: Option<String>,
}

async fn ask(remote: &Remote, endpoint: &str, cluster: &Cluster) -> Option<Answer> {
    let status = remote.endpoint_status(0).await.ok()?;
    let access = cluster.access.read().ok()?;
    let page = http::get(endpoint, "/metrics", &access, MAX_METRICS_BYTES);
    let page = timeout(cluster.timeout, page).await.ok().flatten();
    let metrics = page.map(|(_, page)| String::from_utf8_lossy(&page).into_owned());
    Some(Answer { status, metrics })
}

fn row(node: &Node, answer: Option<&Answer>) -> Vec<String> {
    let name = node.member.as_ref().map(|member| match member.name.as_str() {
        "" => "(not started)".to_owned(),
        name => name.to_owned(),
    });
    let name = name.unwrap_or_else(|| "?".to_owned());
    let Some(Answer { status, metrics }) = answer else {
        let id = node.member.as_ref().map(|member| member.id.to_string());
        let id = id.unwrap_or_else(|| "?".to_owned());
        return vec![
            name,
            id,
            host_and_port(&node.endpoint).to_owned(),
            "does not answer".to_owned(),
        ];
    };
    let (id, role) = (status.header.member, role(status));
    let [version, commit, format] = build_cells(metrics.as_deref().and_then(Build::from_metrics));
    vec![
        name,
        id.to_string(),
        host_and_port(&node.endpoint).to_owned(),
        role.to_owned(),
        status.term.to_string(),
        status.header.revision.to_string(),
        status.applied_index.to_string(),
        output::size(status.disk_bytes.max(0).unsigned_abs()),
        metrics.as_deref().and_then(resident_memory).map_or_else(|| "?".to_owned(), output::size),
        consensus(metrics.as_deref().and_then(protocol), role).to_owned(),
        version,
        commit,
        format,
        status.errors.join("; "),
    ]
}

/// The version, the commit and the format.
pub(super) fn build_cells(build: Option<Build>) -> [String; 3] {
    let cells = build.map(|own| [own.version, own.commit, own.format.to_string()]);
    cells.map_or(["?"; 3].map(String::from), |cells| cells.map(|cell| output::plain(&cell)))
}

fn role(status: &EndpointStatus) -> &'static str {
    match status.leader {
        leader if leader == status.header.member && leader != NodeId::NONE => "leader",
        _ if status.is_learner => "learner",
        NodeId::NONE => "no leader",
        _ => "follower",
    }
}

fn configured(endpoints: &[String]) -> Vec<Node> {
    address::endpoints(endpoints)
        .into_iter()
        .map(|endpoint| Node { endpoint, member: None })
        .collect()
}

/// The protocol, and for Paxos the node's role in its terms.
fn consensus(protocol: Option<ConsensusProtocol>, role: &str) -> &'static str {
    match (protocol, role) {
        (None, _) => "?",
        (Some(ConsensusProtocol::Raft), _) => "raft",
        (Some(ConsensusProtocol::Paxos), "leader") => "paxos (proposer)",
        (Some(ConsensusProtocol::Paxos), "learner") => "paxos (learner)",
        (Some(ConsensusProtocol::Paxos), _) => "paxos (acceptor)",
    }
}

/// etcd and released versions have no gauge for it, and run Raft.
fn protocol(page: &str) -> Option<ConsensusProtocol> {
    let gauge = |protocol| format!("synod_consensus_protocol{{protocol=\"{protocol}\"}} 1");
    let found = ConsensusProtocol::ALL.into_iter().find(|own| page.contains(&gauge(*own)));
    found.or(page.contains("etcd_server_has_leader").then_some(ConsensusProtocol::Raft))
}

fn is_copy(page: &str) -> bool {
    page.lines().any(|line| line.strip_prefix(synod_server::COPY_METRIC) == Some(" 1"))
}

fn resident_memory(page: &str) -> Option<u64> {
    let value = page.lines().find_map(|line| line.strip_prefix("process_resident_memory_bytes "));
    // Prometheus writes large numbers like 1.5e+07.
    value?.trim().parse::<f64>().ok().filter(|bytes| *bytes >= 0.0).map(|bytes| bytes as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_is_found_among_the_metrics() {
        let page = "# TYPE x gauge\nx 1\nprocess_resident_memory_bytes 2.097152e+06\ny 2\n";
        assert_eq!(resident_memory(page), Some(2 << 20));
        assert_eq!(resident_memory("x 1\n"), None);
    }

    #[test]
    fn a_node_that_does_not_answer_keeps_its_row() {
        let node = Node { endpoint: "127.0.0.1:1".into(), member: None };
        assert_eq!(row(&node, None), ["?", "?", "127.0.0.1:1", "does not answer"]);
    }
}
