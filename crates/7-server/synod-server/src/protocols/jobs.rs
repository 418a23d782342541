//! MapReduce on this node: the status pages, the worker, and what `synod doctor` says about its sandbox.

use axum::http::StatusCode;
use synod_alerts::doctor::Finding;
use synod_console::Check;
use synod_jobs::input::{Confinement, Promise};
use synod_protocol::Service;
use synod_protocol::objects::ObjectError;
use synod_worker::{ClusterData, JobMetrics, TokenIssuer, Worker, status_pages};

use super::ServerContext;
use crate::job_confinement;

pub(super) fn pages(context: &ServerContext<'_>) -> axum::Router {
    status_pages(issuer(context), context.name.clone(), synod_console::menu(context, "Jobs"))
}

pub(super) fn worker(context: &ServerContext<'_>) -> Option<Service> {
    // All nodes export the same metrics; without a worker they stay at zero.
    let metrics = context.metrics.with(JobMetrics::register);
    if !context.options.jobs.enabled {
        return None;
    }
    let worker = Worker {
        name: context.options.name.clone(),
        url: context.client_urls.first().cloned().unwrap_or_default(),
        tls: context.tls.clone(),
        folder: context.folder.jobs_path(),
        is_loopback: context.is_loopback,
        options: context.options.jobs.clone().beside_node(context.extra.memory_budget_bytes),
        confinement: job_confinement::of_node(context.options, context.extra, context.folder),
        stop: context.stop.clone(),
    };
    if worker.runs_commands() {
        register_sandbox_check(context, worker.confinement.clone());
    }
    let files = context.extensions().get().expect("the server inserts a file client");
    let topics = context.extensions().get().expect("the server inserts a topic client");
    let data = ClusterData::new(topics, files, context.tables.clone());
    let (routes, task) = worker.in_node(issuer(context), data, metrics);
    Some(Service::new(routes).with_named_task("jobs", task))
}

fn register_sandbox_check(context: &ServerContext<'_>, mut confinement: Confinement) {
    let users = context.users.clone();
    let mut check = Check::new("the sandbox of jobs", ACCESS_KEY);
    check.key_prefix = Some("synod/".into());
    check.register(context, move || async move {
        if let Some(sandbox) = &mut confinement.sandbox {
            sandbox.has_users = users.borrow().enabled;
        }
        let examined = tokio::task::spawn_blocking(move || confinement.promise()).await;
        match examined.unwrap_or_else(|panic| Err(panic.into())) {
            Ok(promise) => Ok(Vec::from_iter(promise.map(sandbox_finding))),
            Err(error) => Err(ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
        }
    });
}

fn sandbox_finding(promise: Promise) -> Finding {
    let advice = if promise.is_full {
        "Commands can still use the network, and any amount of memory and disk space."
    } else {
        "Unless you trust all submitters, start the nodes with --job-commands false, and run `synod \
         worker` under another account."
    };
    // `doctor` merges findings that differ only after the count of nodes, so the count comes last.
    let what = format!("The commands of jobs {} This applies to {{nodes}}.", promise.text);
    Finding { is_problem: false, what, advice: advice.into() }
}

fn issuer(context: &ServerContext<'_>) -> TokenIssuer {
    TokenIssuer::new(context.node.clone(), context.passwords.clone())
}

/// The finding names the weak points of a node, so a right to submit jobs does not suffice to read it.
const ACCESS_KEY: &str = "synod/sandbox";
