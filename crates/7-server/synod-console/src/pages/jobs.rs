//! Jobs in a list, and cancelling one. All else about a job is on its page below `/jobs`.

use synod_jobs::cluster::JobId;
use synod_jobs::cluster::names::PREFIX;
use synod_jobs::cluster::shown::JobRow;
use synod_net::html;
use synod_net::html::Html;
use synod_state::kv::KeyRange;
use synod_worker::{
    Cancelling, cancel_job, has_job_permissions, read_job, read_jobs_within, redact_row,
};

use crate::summary::Summary;
use crate::widgets::{
    actions, aside, card, confirmation, link, next_page, offer, table, text, when,
};
use crate::{Link, Page, PageError, PageRequest};

pub(crate) const PATH: &str = "/console/jobs";
pub(crate) const CANCEL: &str = "/console/jobs/cancel";

/// A job that has failed is no finding: whoever ran it was told, and nothing makes it well again.
pub(super) async fn summary(request: &PageRequest) -> Result<Summary, PageError> {
    let all = all(request).await?;
    let are = |state| all.iter().filter(|job| job.state == state).count();
    Ok(Summary {
        figure: format!("{} active", all.iter().filter(|job| !has_ended(job)).count()),
        detail: format!("{} done, {} failed", are("done"), are("failed")),
        findings: Vec::new(),
    })
}

pub(crate) async fn list(request: &PageRequest) -> Result<Page, PageError> {
    let (all, may_change) =
        (all(request).await?, request.may_change(KeyRange::prefix(PREFIX)).await);
    let (shown, next) = request.fields.page_of(&all)?;
    let rows = shown.iter().map(|job| {
        let state = if job.cancelling { "cancelling" } else { job.state };
        let message: Html = job.message.iter().map(aside).collect();
        let cancel = offer(Link::to(CANCEL).with("id", &job.id), "Cancel");
        [
            html!("<a href='/jobs/{}'>{}</a>{}", job.id, job.name, aside(&job.id)),
            html!("<span class='chip chip-{}'>{}</span>{}", job.state, state, message),
            html!("{} of {}", job.progress.maps_done, job.progress.maps_total),
            html!("{} of {}", job.progress.reduces_done, job.progress.reduces_total),
            text(when(job.submitted_ms)).only_if(job.submitted_ms > 0),
            actions([cancel]).only_if(may_change && !has_ended(job) && !job.cancelling),
        ]
    });
    let none = html!("There are no jobs. Start one with <code>synod run</code>.");
    let mut list = table(["Job", "State", "Maps", "Reduces", "Submitted", ""], rows, none);
    list += next_page(Link::to(PATH), next);
    let live = link(Link::to("/jobs"), "Live progress and workers");
    Ok(Page::new("Jobs", html!("<p>{}</p>{}", live, card("", list))))
}

/// Those that have not ended first; the newest first.
async fn all(request: &PageRequest) -> Result<Vec<JobRow>, PageError> {
    let readable = request.permissions.within(KeyRange::prefix(PREFIX))?;
    let view = read_jobs_within(&request.store, &readable).await?;
    let mut all: Vec<_> =
        view.jobs.iter().rev().filter_map(|(id, job)| JobRow::of(id, job, None)).collect();
    for row in &mut all {
        if row.message.is_some()
            && let Some(job) = &view.jobs[&row.id].job
            && has_job_permissions(&request.node, &job.record.spec).await != Ok(true)
        {
            redact_row(row);
        }
    }
    all.sort_by_key(has_ended);
    Ok(all)
}

fn has_ended(job: &JobRow) -> bool {
    matches!(job.state, "done" | "failed" | "cancelled")
}

pub(crate) async fn confirm_cancel(request: &PageRequest) -> Result<Page, PageError> {
    let id = named(request)?;
    let view = read_job(&request.store, &id).await?;
    let job = view.jobs.get(&id).and_then(|job| JobRow::of(&id, job, None)).ok_or_else(absent)?;
    let what =
        html!("<p><b>{}</b> ({}) will be stopped and will produce no output.</p>", job.name, id);
    Ok(confirmation("Cancel job", what, Link::to(CANCEL).with("id", id), Link::to(PATH)))
}

pub(crate) async fn cancel(request: &PageRequest) -> Result<Link, PageError> {
    match cancel_job(&request.kv, &named(request)?).await? {
        Cancelling::Asked => Ok(Link::to(PATH)),
        Cancelling::Ended => Err(PageError::conflict("The job has already finished.")),
        Cancelling::Unknown => Err(absent()),
    }
}

fn named(request: &PageRequest) -> Result<JobId, PageError> {
    request.fields.given("id")?.parse().map_err(|_| absent())
}

fn absent() -> PageError {
    PageError::absent("Job not found.")
}
