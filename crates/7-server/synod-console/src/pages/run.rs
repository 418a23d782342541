//! One run of a workflow, with its steps on a timeline.

use std::time::Duration;

use synod_base::readable::{counted, duration};
use synod_net::html;
use synod_net::html::Html;
use synod_tasks::workflows::{Outcome, RunDetails, RunInfo, RunState, Step, StepKind};

use super::workflows::{CANCEL, RETRY, SIGNAL, about, keys_of, named, open, page_of, state_of};
use crate::widgets::{
    Severity, actions, aside, button, card, code, cut, facts, input, link, next_page, offer, table,
    text, when,
};
use crate::{Page, PageError, PageRequest};

pub(crate) const VIEW: &str = "/console/workflows/run";

pub(crate) async fn show(request: &PageRequest) -> Result<Page, PageError> {
    let (queue, id) = named(request)?;
    let RunDetails { info, payload, result, steps, .. } =
        open(request, queue)?.describe(id).await?;
    let value =
        |value: Option<&String>| value.map(|value| code(cut(value, MAX_CHARS))).unwrap_or_default();
    let parent = info.parent.as_ref().map(|parent| link(about(VIEW, queue, parent), parent));
    let mut summary = facts([
        ("Queue", link(page_of(queue), queue)),
        ("Workflow", text(&info.workflow)),
        ("State", html!("{} {}", state_of(&info), when(info.since_ms))),
        ("Started", text(when(info.started_ms))),
        ("Parent", parent.unwrap_or_default()),
        ("Payload", value(Some(&payload))),
        ("Result", value(result.as_ref())),
        ("Error", value(info.error.as_ref())),
    ]);
    let is_open = !matches!(info.state, RunState::Succeeded | RunState::Canceled)
        && request.may_change(keys_of(queue)).await;
    let is_failed = info.state == RunState::Failed;
    summary += actions([
        button(about(RETRY, queue, id), "Retry").only_if(is_failed),
        offer(about(CANCEL, queue, id), "Cancel").only_if(!is_failed),
        offer(about(CANCEL, queue, id).with("force", true), "Cancel by force"),
    ])
    .only_if(is_open);
    let now_ms = request.console.tables.clock().now_ms();
    let end_ms = if info.state.has_ended() { info.since_ms } else { now_ms };
    let (shown, next) = request.fields.page_of(&steps)?;
    let rows = shown.iter().map(|step| row(queue, &info, end_ms, step));
    let mut timeline = table(["Step", "State", "Timeline", "Result"], rows, "No step has begun.");
    timeline += next_page(about(VIEW, queue, id), next);
    let form = html!(
        "<form class='search' method='post' action='{}'>{}{}<button>Send</button></form>",
        about(SIGNAL, queue, id),
        input("Name", "name", ""),
        input("Payload as JSON", "payload", ""),
    );
    let body = html!(
        "{}{}{}",
        card("", summary),
        card("Steps", timeline),
        card("Send a signal", form).only_if(is_open)
    );
    Ok(Page::new(format!("Run {id}"), body))
}

/// The timeline reaches from the run's start to `end_ms`.
fn row(queue: &str, info: &RunInfo, end_ms: u64, step: &Step) -> [Html; 4] {
    let [kind, state, value] = step.summary();
    let severity = match step.outcome {
        Outcome::Succeeded { .. } => Severity::Good,
        Outcome::Failed { .. } => Severity::Bad,
        _ => Severity::Warn,
    };
    let (from_ms, to_ms) = (step.started_ms, step.ended_ms.unwrap_or(end_ms));
    let total_ms = end_ms.saturating_sub(info.started_ms).max(1);
    let position =
        |at_ms: u64| at_ms.saturating_sub(info.started_ms).min(total_ms) * WIDTH / total_ms;
    let between = |from: u64, to: u64| duration(Duration::from_millis(to.saturating_sub(from)));
    let bar = html!(
        "<svg class='span {}' viewBox='0 0 {} 10' preserveAspectRatio='none' aria-hidden='true'>\
         <rect x='{}' width='{}' height='10'/></svg>{}",
        severity.class(),
        WIDTH + MIN_WIDTH,
        position(from_ms),
        position(to_ms).saturating_sub(position(from_ms)) + MIN_WIDTH,
        aside(format!("{}, after {}", between(from_ms, to_ms), between(info.started_ms, from_ms))),
    );
    let mut outcome = severity.chip(state);
    outcome += aside(counted(step.failures as usize, "failed attempt")).only_if(step.failures > 0);
    if let Some(until_ms) = step.until_ms.filter(|_| step.ended_ms.is_none()) {
        outcome += aside(format!("due {}", when(until_ms)));
    }
    let value = match step.kind {
        StepKind::Child => {
            link(about(VIEW, queue, value.trim_matches('"')), value.trim_matches('"'))
        }
        _ => code(cut(value, MAX_CHARS)).only_if(!matches!(value, "" | "null")),
    };
    [html!("{}{}", step.name, aside(kind)), outcome, bar, value]
}

const WIDTH: u64 = 1_000;
/// A step that took no time stays visible.
const MIN_WIDTH: u64 = 8;
const MAX_CHARS: usize = 2_000;
