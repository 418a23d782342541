//! MapReduce on this node: the status pages, and the worker.

use synod_worker::{JobMetrics, Worker, status_pages};

use super::{Context, Face};

pub(super) fn pages(context: &Context<'_>) -> Option<Face> {
    let name = context.options.name.clone();
    Some(Face::new(status_pages(context.node, context.passwords.clone(), name)))
}

pub(super) fn worker(context: &Context<'_>) -> Option<Face> {
    // All nodes export the same metrics; without a worker they stay at zero.
    let metrics = context.metrics.with(JobMetrics::register);
    if !context.options.jobs.enabled {
        return None;
    }
    let worker = Worker {
        name: context.options.name.clone(),
        url: context.client_urls.first().cloned().unwrap_or_default(),
        tls: context.tls.cloned(),
        folder: context.folder.jobs_path(),
        is_loopback: context.is_loopback,
        options: context.options.jobs.clone(),
        stop: context.stop.clone(),
    };
    let (routes, task) =
        worker.in_node(context.node.clone(), context.folder.state_paths(), metrics);
    Some(Face::new(routes).with_task(task))
}
