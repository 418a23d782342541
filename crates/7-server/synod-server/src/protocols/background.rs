//! The metrics and `synod doctor` findings about failing background tasks, of this node and of gateways.
//! A gateway reports its certificates in the same status.

use synod_alerts::doctor::Finding;
use synod_base::readable::{about, cut};
use synod_client::Embedded;
use synod_console::Check;
use synod_net::supervisor::FailingLoop;
use synod_routing::status::GatewayStatus;

use super::ServerContext;

pub(super) fn register(context: &ServerContext<'_>) {
    let (supervisor, node) = (context.supervisor.clone(), context.name.clone());
    context.metrics.with(|registry| supervisor.register(registry));
    // This skips a node without a leader, on which nearly all tasks fail for that one reason.
    let mut check = Check::new("background tasks", ACCESS_KEY);
    check.key_prefix = Some("synod/".into());
    check.register(context, move || async move {
        Ok(supervisor.failing().iter().map(|one| of_node(&node, one)).collect())
    });

    let kv = Embedded::new(context.node.clone());
    let mut check = Check::new("gateways", ACCESS_KEY);
    (check.key_prefix, check.is_cluster_wide) = (Some("synod/gateway/live/".into()), true);
    check.register(context, move || async move {
        let mut all = GatewayStatus::list(&kv).await?;
        all.extend(GatewayStatus::list_proxies(&kv).await?);
        Ok(all.iter().flat_map(of_gateway).take(MAX_GATEWAY_FINDINGS).collect())
    });
}

fn of_node(node: &str, FailingLoop { name, duration, last_error }: &FailingLoop) -> Finding {
    let time = about(*duration);
    problem(&format!("The background task {name} on {node} has failed for {time}: {last_error}."))
}

fn of_gateway(status: &GatewayStatus) -> impl Iterator<Item = Finding> {
    let kind = if status.service.is_some() { "mesh proxy" } else { "gateway" };
    let certificates = status.certificate_problems.iter().map(move |what| Finding {
        advice: "docs/operations/monitoring.md says how each certificate is replaced.".into(),
        ..problem(&format!("On the {kind} {}, {what}.", status.name))
    });
    let tasks = status.failing_tasks.iter().map(move |(task, error)| {
        problem(&format!(
            "The background task {task} of the {kind} {} fails: {error}.",
            status.name
        ))
    });
    tasks.chain(certificates)
}

fn problem(what: &str) -> Finding {
    let advice = "Remove the cause. docs/operations/monitoring.md says what depends on each task.";
    Finding { is_problem: true, what: cut(what, MAX_CHARS), advice: advice.into() }
}

/// Errors name tables, topics and services, so reading them needs a permission.
const ACCESS_KEY: &str = "synod/background";
const MAX_GATEWAY_FINDINGS: usize = 20;
const MAX_CHARS: usize = 1000;
