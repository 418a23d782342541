//! Task queues: their tasks by state or by ID, their schedules and limits; retrying and cancelling.

use bytes::Bytes;
use synod_base::readable::{count, counted};
use synod_net::html;
use synod_net::html::Html;
use synod_state::kv::KeyRange;
use synod_tasks::{Limits, Queue, Schedule, TaskCounts, TaskDetails, TaskError, TaskStatus};

use crate::key_text::escape;
use crate::store::{Child, Store};
use crate::summary::{Finding, Summary};
use crate::widgets::{
    ROWS, Severity, actions, aside, button, card, code, confirmation, cut, facts, hidden, input,
    link, next_page, offer, search, table, text, when,
};
use crate::{Link, Page, PageError, PageRequest};

pub(crate) const PATH: &str = "/console/tasks";
pub(crate) const VIEW: &str = "/console/tasks/view";
pub(crate) const RETRY: &str = "/console/tasks/retry";
pub(crate) const CANCEL: &str = "/console/tasks/cancel";

pub(super) async fn summary(request: &PageRequest) -> Result<Summary, PageError> {
    let (all, next) = queues(request, Bytes::new(), MAX_SUMMED).await?;
    if next.is_some() {
        request.store.mark_truncated();
    }
    let with_dead = all.iter().filter(|(_, counts)| counts.dead > 0);
    let findings = with_dead.map(|(name, counts)| Finding {
        severity: Severity::Warn,
        what: format!("Queue {name} has {}", counted(counts.dead as usize, "dead task")),
        page: page_of(name),
    });
    let sum = |of: fn(&TaskCounts) -> u64| count(all.iter().map(|(_, counts)| of(counts)).sum());
    let first = if next.is_some() { "the first " } else { "" };
    Ok(Summary {
        figure: format!("{} ready", sum(|counts| counts.ready)),
        detail: format!(
            "{} running, in {first}{}",
            sum(|counts| counts.running),
            counted(all.len(), "queue")
        ),
        findings: findings.collect(),
    })
}

pub(crate) async fn list(request: &PageRequest) -> Result<Page, PageError> {
    let (all, next) = queues(request, request.fields.key("from")?, ROWS).await?;
    let rows = all.iter().map(|(name, counts)| {
        let number = |number| text(count(number));
        [
            link(page_of(name), name),
            number(counts.ready),
            number(counts.running),
            number(counts.later),
            number(counts.waiting),
            if counts.dead > 0 { Severity::Bad.chip(count(counts.dead)) } else { number(0) },
            number(counts.workers),
        ]
    });
    let headings = ["Queue", "Ready", "Running", "Later", "Waiting", "Dead", "Workers"];
    let mut list = table(headings, rows, "No queue has tasks or workers.");
    list += next_page(Link::to(PATH), next.map(|next| escape(&next)));
    Ok(Page::new("Tasks", card("", list)))
}

/// The first that the visitor may read, and where the next one begins.
async fn queues(
    request: &PageRequest,
    from: Bytes,
    most: usize,
) -> Result<(Vec<(String, TaskCounts)>, Option<Bytes>), PageError> {
    let parts = request.permissions.within(KeyRange::prefix(PREFIX))?;
    let (children, next) = request.store.children(PREFIX.as_bytes(), &parts, from, most).await?;
    let mut all = Vec::new();
    for child in children {
        let Child::Folder(folder) = child else { continue };
        let name = escape(&folder[PREFIX.len()..folder.len() - 1]);
        if let Ok(queue) = stored_queue(request, &name)
            && request.permissions.cover(KeyRange::prefix(folder))
        {
            all.push((name, queue.counts().await?));
        }
    }
    Ok((all, next))
}

pub(crate) async fn show(request: &PageRequest) -> Result<Page, PageError> {
    let name = request.fields.given("queue")?;
    let queue = stored_queue(request, name)?;
    let counts = queue.counts().await?;
    let states = [
        ("dead", TaskStatus::Dead, counts.dead),
        ("ready", TaskStatus::Ready, counts.ready),
        ("running", TaskStatus::Running, counts.running),
        ("later", TaskStatus::Later, counts.later),
        ("waiting", TaskStatus::Waiting, counts.waiting),
    ];
    let asked = states.iter().find(|(word, ..)| *word == request.fields.text("state"));
    let (chosen, state, total) =
        *asked.or(states.iter().find(|(.., total)| *total > 0)).unwrap_or(&states[0]);
    let tabs = states.map(|(word, _, total)| {
        let current = html!(" aria-current='true'").only_if(word == chosen);
        let page = page_of(name).with("state", word);
        html!("<a class='button' href='{}'{}>{} {}</a>", page, current, count(total), word)
    });
    let may_change = request.may_change(KeyRange::prefix(format!("{PREFIX}{name}/"))).await;
    let most = request.fields.position()?.saturating_add(ROWS + 1).min(MAX_LISTED);
    let tasks = queue.list_details(state, most).await?;
    let (shown, next) = request.fields.page_of(&tasks)?;
    let rows = shown.iter().map(|task| row(name, task, may_change));
    let time = if state == TaskStatus::Running { "Started" } else { "Due" };
    let mut list = table(["Task", "Payload", "Attempts", time, "Last error", ""], rows, "None.");
    list += next_page(page_of(name).with("state", chosen), next);
    if next.is_none() && total > tasks.len() as u64 {
        list += aside(format!("Only the first {} are listed.", count(tasks.len() as u64)));
    }
    let wanted = request.fields.text("find").trim();
    let form = html!("{}{}", hidden("queue", name), input("Task ID", "find", wanted));
    let body = html!(
        "<p class='quiet'>{}</p>{}{}<nav class='tabs' aria-label='State'>{}</nav>{}{}{}",
        counted(counts.workers as usize, "worker"),
        search(Link::to(VIEW), form),
        Box::pin(found(&queue, name, wanted, may_change)).await?,
        Html::from_iter(tabs),
        card("", list),
        schedules(&queue.schedules().await?),
        limits(queue.limits().await?),
    );
    Ok(Page::new(format!("Queue {name}"), body))
}

/// The result of a search by ID.
async fn found(
    queue: &Queue<Store>,
    name: &str,
    id: &str,
    may_change: bool,
) -> Result<Html, PageError> {
    if id.is_empty() {
        return Ok(Html::default());
    }
    if let Some(details) = queue.get(id).await? {
        let state = format!("{:?}", details.status).to_lowercase();
        let time = if details.status == TaskStatus::Running { "Started" } else { "Due" };
        let headings = ["Task", "Payload", "Attempts", time, "Last error", ""];
        return Ok(card(
            &format!("Found: {state}"),
            table(headings, [row(name, &details, may_change)], ""),
        ));
    }
    Ok(match queue.result(id).await? {
        Some(result) => {
            let result = code(cut(&result, MAX_ERROR_CHARS)).only_if(!result.is_empty());
            card("Found: succeeded", facts([("Task", text(id)), ("Result", result)]))
        }
        None => card("Not found", text("The task has succeeded, was canceled, or never existed.")),
    })
}

fn schedules(all: &[Schedule]) -> Html {
    let rows = all.iter().map(|schedule| {
        let (entry, zone) = (&schedule.entry, schedule.time_zone.as_deref().unwrap_or("UTC"));
        [
            text(&entry.task.id),
            html!("{}{}", code(&entry.pattern), aside(zone)),
            code(cut(&entry.task.payload, MAX_CHARS)),
            text(when(entry.next_ms)),
            text(count(schedule.skipped_runs)).only_if(schedule.skips_overlapping),
        ]
    });
    let headings = ["Schedule", "Times", "Payload", "Next", "Skipped"];
    card("Schedules", table(headings, rows, "None.")).only_if(!all.is_empty())
}

fn limits(limits: Limits) -> Html {
    let number = |limit: Option<u32>| limit.map(text).unwrap_or_default();
    let all = [
        ("Running at once", number(limits.running)),
        ("Started per second", number(limits.per_second)),
    ];
    card("Limits", facts(all)).only_if(limits != Limits::default())
}

/// Without a leader, it shows what a replica last knew.
fn stored_queue(request: &PageRequest, name: &str) -> Result<Queue<Store>, TaskError> {
    Ok(Queue::new(&request.store, name)?.with_stale_reads(!request.store.has_leader()))
}

fn row(queue: &str, details: &TaskDetails, may_change: bool) -> [Html; 6] {
    let (task, state) = (&details.task, details.status);
    let id = cut(&task.id, MAX_CHARS);
    let retry = button(about(RETRY, queue, &id), "Retry").only_if(state == TaskStatus::Dead);
    let due = match state {
        TaskStatus::Waiting => cut(&format!("after {}", task.after.join(", ")), MAX_CHARS),
        TaskStatus::Running => details.started_ms.map(when).unwrap_or_default(),
        _ => when(task.due_ms),
    };
    [
        text(&id),
        code(cut(&task.payload, MAX_CHARS)),
        html!("{} of {}", task.begun, task.attempts),
        text(due),
        code(cut(&task.error, MAX_ERROR_CHARS)).only_if(!task.error.is_empty()),
        actions([retry, offer(about(CANCEL, queue, &id), "Cancel")]).only_if(may_change),
    ]
}

pub(crate) async fn retry(request: &PageRequest) -> Result<Link, PageError> {
    let (queue, id) = named(request)?;
    match Queue::new(&request.kv, queue)?.retry(id).await? {
        true => Ok(page_of(queue)),
        false => {
            Err(PageError::conflict("The task is not in the dead state, so it cannot be retried."))
        }
    }
}

pub(crate) async fn confirm_cancel(request: &PageRequest) -> Result<Page, PageError> {
    let (queue, id) = named(request)?;
    let what = html!(
        "<p><b>{}</b> and its payload will be removed from queue {}. If it is running, it is stopped.</p>",
        id,
        queue
    );
    Ok(confirmation("Cancel task", what, about(CANCEL, queue, id), page_of(queue)))
}

pub(crate) async fn cancel(request: &PageRequest) -> Result<Link, PageError> {
    let (queue, id) = named(request)?;
    match Queue::new(&request.kv, queue)?.force_cancel(id).await? {
        true => Ok(page_of(queue)),
        false => {
            Err(PageError::conflict("The task has succeeded or was canceled in the meantime."))
        }
    }
}

fn named(request: &PageRequest) -> Result<(&str, &str), PageError> {
    Ok((request.fields.given("queue")?, request.fields.given("id")?))
}

fn page_of(queue: &str) -> Link {
    Link::to(VIEW).with("queue", queue)
}

fn about(path: &'static str, queue: &str, id: &str) -> Link {
    Link::to(path).with("queue", queue).with("id", id)
}

const PREFIX: &str = "synod/tasks/";
/// Queues that the overview looks into.
const MAX_SUMMED: usize = 200;
/// Tasks of one state, on all pages together.
const MAX_LISTED: usize = 1_000;
const MAX_CHARS: usize = 300;
/// All that a queue keeps.
const MAX_ERROR_CHARS: usize = 1_000;
