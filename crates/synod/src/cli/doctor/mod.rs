//! `synod doctor`: queries the nodes, the store (`work.rs`), the partitions (`tables.rs`) and the checks of
//! protocols (`checks.rs`), and prints the findings. It writes nothing.

mod backup_keys;
mod checks;
mod clusters;
pub(super) mod nodes;
mod released;
mod space;
mod tables;
mod work;
mod zones;

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use futures_util::future::try_join;
use synod::alerts::doctor::{Diagnostics, Finding};
use synod::client::{Consistency, Kv};
use synod::kv::{KeyRange, RangeRequest};

use super::Outcome;
use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::plain;
use super::upgrade::Versions;
pub(super) use nodes::examine as examine_nodes;

/// Diagnose problems in a cluster and suggest fixes
#[derive(Args, Debug)]
#[command(mut_arg("timeout", |flag| flag.default_value("3s")))]
#[command(
    after_help = "Works without alert rules and without a leader. Exits with 0 if no problems are found,
and with 1 otherwise.

Examples:
  synod doctor
  synod doctor --endpoints 10.0.0.1:2379,10.0.0.2:2379 --json"
)]
pub struct Doctor {
    /// Print one JSON object per finding
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl Doctor {
    pub fn run(self) -> Outcome {
        let (examination, others) = block_on(async {
            let both = try_join(nodes::examine(&self.cluster), clusters::examine(&self.cluster));
            let (mut examination, of_clusters) = Box::pin(both).await?;
            Box::pin(work::examine(&self.cluster, &mut examination)).await?;
            let of_tables = Box::pin(tables::examine(&self.cluster, &mut examination)).await?;
            let of_checks = Box::pin(checks::examine(&self.cluster, &mut examination)).await?;
            let of_space = Box::pin(space::examine(&self.cluster, &examination)).await?;
            Ok((examination, [Vec::from_iter(of_clusters), of_space, of_tables, of_checks]))
        })?;
        let mut findings = examination.findings();
        findings.extend(others.into_iter().flatten());
        findings.extend(backup_keys::findings(&examination.nodes));
        findings.extend(Versions::of(&examination).and_then(|versions| versions.reminder()));
        findings.sort_by_key(|finding| !finding.is_problem);
        let printed = self.print(&examination, &findings);
        // Also if nobody has read to the end.
        if findings.iter().any(|finding| finding.is_problem) {
            return Err(Failure::Code(1));
        }
        Ok(printed?)
    }

    fn print(&self, examination: &Diagnostics, findings: &[Finding]) -> io::Result<()> {
        let mut out = io::stdout().lock();
        if self.json {
            return findings.iter().try_for_each(|one| writeln!(out, "{}", serde_json::json!(one)));
        }
        for Finding { is_problem, what, advice } in findings {
            let kind = if *is_problem { "PROBLEM" } else { "note" };
            writeln!(out, "{kind:<8} {}\n{:<8} {}\n", plain(what), "", plain(advice))?;
        }
        let Diagnostics { nodes, services, board, .. } = examination;
        let (nodes, services, rules) = (nodes.len(), services.len(), board.rules.len());
        match findings.iter().filter(|finding| finding.is_problem).count() {
            0 => writeln!(
                out,
                "No problems found. Nodes: {nodes}, services: {services}, alert rules: {rules}."
            ),
            1 => writeln!(out, "1 problem."),
            problems => writeln!(out, "{problems} problems."),
        }
    }
}

async fn has_keys(cluster: &Cluster, endpoints: &[String], prefix: &str) -> Result<bool, Failure> {
    let (kv, range) = (cluster.connect_to(endpoints)?, KeyRange::prefix(prefix.to_owned()));
    let request = RangeRequest { range, count_only: true, ..RangeRequest::default() };
    let found = within(cluster.timeout, kv.range(request, Consistency::Serializable)).await;
    Ok(found.is_ok_and(|(_, found)| found.count > 0))
}

/// The answer, or in words why there is none by then.
async fn within<T, E: ToString>(
    timeout: Duration,
    question: impl Future<Output = Result<T, E>>,
) -> Result<T, String> {
    match tokio::time::timeout(timeout, question).await {
        Ok(answer) => answer.map_err(|error| error.to_string()),
        Err(_) => Err("request timed out".to_owned()),
    }
}
