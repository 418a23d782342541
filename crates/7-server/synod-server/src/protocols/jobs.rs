//! MapReduce on this node: the status pages, and the worker.

use synod_protocol::Service;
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
        options: context.options.jobs.clone(),
        confinement: job_confinement::of_node(context.options, context.extra, context.folder),
        stop: context.stop.clone(),
    };
    let files = context.extensions().get().expect("the server inserts a file client");
    let topics = context.extensions().get().expect("the server inserts a topic client");
    let data = ClusterData::new(topics, files, context.tables.clone());
    let (routes, task) = worker.in_node(issuer(context), data, metrics);
    Some(Service::new(routes).with_named_task("jobs", task))
}

fn issuer(context: &ServerContext<'_>) -> TokenIssuer {
    TokenIssuer::new(context.node.clone(), context.passwords.clone())
}
