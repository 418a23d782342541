//! Workflows: the runs of each queue by state, and the actions on a run. `run.rs` shows one.

use synod_base::readable::{count, counted};
use synod_client::Embedded;
use synod_client::ids::Uuids;
use synod_net::html;
use synod_net::html::Html;
use synod_state::kv::KeyRange;
use synod_tables::TASKS_PREFIX;
use synod_tasks::workflows::{
    Call, Health, RunInfo, RunState, WorkflowService, Workflows, workflow_queues,
};

use super::run;
use crate::widgets::{
    Severity, card, code, confirmation, cut, hidden, input, link, next_page, search, table, text,
    when,
};
use crate::{Link, Page, PageError, PageRequest};

pub(crate) const PATH: &str = "/console/workflows";
pub(crate) const RUNS: &str = "/console/workflows/runs";
pub(crate) const SIGNAL: &str = "/console/workflows/signal";
pub(crate) const RETRY: &str = "/console/workflows/retry";
pub(crate) const CANCEL: &str = "/console/workflows/cancel";

pub(crate) async fn list(request: &PageRequest) -> Result<Page, PageError> {
    let router = &request.console.tables;
    let mut queues = workflow_queues(router).await?;
    queues.retain(|queue| request.may_read(keys_of(queue)));
    let (shown, next) = request.fields.page_of(&queues)?;
    let mut rows = Vec::new();
    for queue in shown {
        let Health { failed, stuck } =
            Box::pin(WorkflowService::new(router, queue)?.health()).await?;
        let number = |runs| if runs > 0 { Severity::Bad.chip(count(runs)) } else { text(0) };
        rows.push([link(page_of(queue), queue), number(failed), number(stuck)]);
    }
    let mut list = table(["Queue", "Failed", "Stuck"], rows, "No queue has runs.");
    list += next_page(Link::to(PATH), next);
    Ok(Page::new("Workflows", card("", list)))
}

pub(crate) async fn runs(request: &PageRequest) -> Result<Page, PageError> {
    let queue = request.fields.given("queue")?;
    let chosen = RunState::named(request.fields.text("state"));
    let page_with =
        |state: Option<RunState>| page_of(queue).with("state", state.map_or("", RunState::name));
    let cursor = Some(request.fields.text("from")).filter(|from| !from.is_empty());
    let page = open(request, queue)?.list(chosen, cursor).await?;
    let tabs = [None].into_iter().chain(RunState::ALL.map(Some)).map(|state| {
        let current = html!(" aria-current='true'").only_if(state == chosen);
        let word = state.map_or("all", RunState::name);
        html!("<a class='button' href='{}'{}>{}</a>", page_with(state), current, word)
    });
    let row = |info: &RunInfo| {
        let detail = info.step.as_ref().or(info.error.as_ref());
        [
            link(about(run::VIEW, queue, &info.id), &info.id),
            text(&info.workflow),
            state_of(info),
            text(when(info.since_ms)),
            detail.map(|detail| code(cut(detail, MAX_CHARS))).unwrap_or_default(),
        ]
    };
    let headings = ["Run", "Workflow", "State", "Since", "Step or error"];
    let mut list = table(headings, page.runs.iter().map(row), "None.");
    list += next_page(page_with(chosen), page.next.as_ref());
    let body = html!(
        "<p class='quiet'>{} on this page. {}</p>{}<nav class='tabs' aria-label='State'>{}</nav>{}",
        counted(page.runs.len(), "run"),
        link(Link::to(super::tasks::VIEW).with("queue", queue), "Tasks and workers"),
        search(
            Link::to(run::VIEW),
            html!("{}{}", hidden("queue", queue), input("Run ID", "id", ""))
        ),
        Html::from_iter(tabs),
        card("", list),
    );
    Ok(Page::new(format!("Runs of {queue}"), body))
}

pub(crate) async fn signal(request: &PageRequest) -> Result<Link, PageError> {
    let (queue, id) = named(request)?;
    let payload = Some(request.fields.text("payload").trim()).filter(|text| !text.is_empty());
    let payload = payload.unwrap_or("null").to_owned();
    if serde_json::from_str::<serde::de::IgnoredAny>(&payload).is_err() {
        return Err(PageError::invalid("The payload must be JSON. Put a string in double quotes."));
    }
    let no_id = || PageError::unavailable("the system's random number generator has failed");
    let (name, signal_id) =
        (request.fields.given("name")?.into(), Uuids::default().next().ok_or_else(no_id)?);
    open(request, queue)?.call(Call::Signal { id: id.into(), name, signal_id, payload }).await?;
    Ok(about(run::VIEW, queue, id))
}

pub(crate) async fn retry(request: &PageRequest) -> Result<Link, PageError> {
    let (queue, id) = named(request)?;
    open(request, queue)?.retry(id).await?;
    Ok(about(run::VIEW, queue, id))
}

pub(crate) async fn confirm_cancel(request: &PageRequest) -> Result<Page, PageError> {
    let ((queue, id), force) = (named(request)?, request.fields.text("force"));
    let effect = match force.is_empty() {
        true => "will be canceled at its current or next wait, and can then compensate",
        false => "will end at once, without compensation, and cannot be retried",
    };
    let what = html!("<p>Run <b>{}</b> of queue {} {}.</p>", id, queue, effect);
    let action = about(CANCEL, queue, id).with("force", force);
    Ok(confirmation("Cancel run", what, action, about(run::VIEW, queue, id)))
}

pub(crate) async fn cancel(request: &PageRequest) -> Result<Link, PageError> {
    let ((queue, id), force) = (named(request)?, !request.fields.text("force").is_empty());
    open(request, queue)?.call(Call::Cancel { id: id.into(), force }).await?;
    Ok(about(run::VIEW, queue, id))
}

/// With the visitor's rights.
pub(super) fn open(request: &PageRequest, queue: &str) -> Result<Workflows<Embedded>, PageError> {
    if !request.may_read(keys_of(queue)) {
        return Err(PageError::denied());
    }
    Ok(Workflows::with_router(&request.kv, queue, &request.console.tables)?)
}

pub(super) fn state_of(info: &RunInfo) -> Html {
    let word = info.state.name();
    match info.state {
        RunState::Failed => Severity::Bad.chip(word),
        RunState::Succeeded => Severity::Good.chip(word),
        _ if info.canceling => Severity::Warn.chip("canceling"),
        _ => text(word),
    }
}

pub(super) fn named(request: &PageRequest) -> Result<(&str, &str), PageError> {
    Ok((request.fields.given("queue")?, request.fields.given("id")?))
}

pub(super) fn keys_of(queue: &str) -> KeyRange {
    KeyRange::prefix(format!("{TASKS_PREFIX}{queue}/"))
}

pub(super) fn page_of(queue: &str) -> Link {
    Link::to(RUNS).with("queue", queue)
}

pub(super) fn about(path: &'static str, queue: &str, id: &str) -> Link {
    Link::to(path).with("queue", queue).with("id", id)
}

const MAX_CHARS: usize = 200;
