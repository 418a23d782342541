//! The sequence diagram in SVG: one column per node, and one row per step.
//!
//! An element has `data-from`, the first step at which it is visible. An arrow also has `data-to`, the
//! step at which its message arrives or is lost.

use synod_base::NodeId;

use super::markup::{escape, role_class};
use crate::narration::{Narration, Words, name};
use crate::trace::{Event, MessageId, Trace};

/// The names of the columns, which stay in view, and then the rows.
pub(super) fn diagram(trace: &Trace, narrations: &[Narration]) -> String {
    let nodes = trace.final_nodes();
    let width = nodes.last().map_or(0, |last| x(last.id)) + LABEL_WIDTH;
    let height = y(trace.steps.len());
    let mut heads = "<text class='time' x='8' y='20'>step</text>".to_owned();
    heads += &format!("<text class='time' x='{TIME_X}' y='20'>ms</text>");
    for node in nodes {
        heads += &format!("<text class='head' x='{}' y='20'>{}</text>", x(node.id), name(node.id));
    }
    let (mut rows, mut arrows, mut events) = (String::new(), String::new(), String::new());
    for (number, step) in trace.steps.iter().enumerate() {
        rows += &row(trace, number);
        let received = if let Event::Receive(id) = step.event { Some(id) } else { None };
        arrows.extend(received.iter().chain(&step.lost).map(|id| arrow(trace, *id, number)));
    }
    for (number, narration) in (1..).zip(narrations) {
        events += &event(trace, number, narration);
    }
    format!(
        "<svg id='heads' viewBox='0 0 {width} 30' aria-hidden='true'>{heads}</svg>\n\
         <svg id='rows' viewBox='0 0 {width} {height}' role='img' aria-label='Sequence diagram'>\n\
         {ARROWHEAD}\n{rows}{arrows}{events}</svg>"
    )
}

/// The background, the time, and each node's line in the color of its role.
fn row(trace: &Trace, number: usize) -> String {
    let (step, y) = (&trace.steps[number], y(number));
    let (top, bottom) = (y - ROW_HEIGHT / 2, y + ROW_HEIGHT / 2);
    let mut out = format!(
        "<g class='row' data-from='{number}'><rect y='{top}' width='100%' height='{ROW_HEIGHT}'/>\
         <text class='time' x='8' y='{y}'>{number}</text>\
         <text class='time' x='{TIME_X}' y='{y}'>{}</text>",
        step.at_ms
    );
    for (before, after) in trace.steps[number.saturating_sub(1)].nodes.iter().zip(&step.nodes) {
        for (node, start, end) in [(before, top, y), (after, y, bottom)] {
            let (class, x) = (role_class(node), x(node.id));
            if node.is_cut_off {
                out += &format!("<path class='isolation' d='M{x} {start}V{end}'/>");
            }
            out += &format!("<path class='life {class}' d='M{x} {start}V{end}'/>");
        }
    }
    out + "</g>\n"
}

/// A message that arrives or is lost in step `end`.
fn arrow(trace: &Trace, id: MessageId, end: usize) -> String {
    let message = trace.message(id);
    let (x1, x2) = (x(message.from), x(message.to));
    // No step shows the sending of a routine message, so its arrow starts just above its arrival.
    let start = trace.steps.iter().position(|step| step.sent.contains(&id));
    let y1 = start.map_or(y(end) - ROW_HEIGHT / 2, y);
    let direction = (x2 - x1).signum();
    let (class, shape) = if trace.steps[end].lost.contains(&id) {
        let (x2, y2) = (x2 - direction * 40, y(end) + ROW_HEIGHT / 3);
        ("lost", format!("<path d='M{x1} {y1}L{x2} {y2}m-5 -5l10 10m0 -10l-10 10'/>"))
    } else {
        let (x2, y2) = (x2 - direction * 7, y(end) - 2);
        let class = if message.content.is_rejection { "rejection" } else { "" };
        // A straight arrow across another column could hit a mark there, and seem to end in it.
        let bend = if (x2 - x1).abs() > COLUMN_WIDTH { ROW_HEIGHT * 2 / 3 } else { 0 };
        let path = format!("M{x1} {y1}Q{} {} {x2} {y2}", (x1 + x2) / 2, (y1 + y2) / 2 + bend);
        (class, format!("<path d='{path}' marker-end='url(#arrowhead)'/>"))
    };
    let start = start.unwrap_or(end);
    format!("<g class='arrow {class}' data-from='{start}' data-to='{end}'>{shape}</g>\n")
}

/// The mark on the node's line. Its label is on the side from which no arrow arrives.
fn event(trace: &Trace, number: usize, narration: &Narration) -> String {
    let step = &trace.steps[number];
    let (x, y) = (x(step.node), y(number));
    let is_left = matches!(step.event, Event::Receive(id) if trace.message(id).from > step.node);
    let (anchor, label_x) = if is_left { ("end", x - 11) } else { ("start", x + 11) };
    let mark = match step.event {
        Event::Sync => format!("<rect x='{}' y='{}' width='10' height='10'/>", x - 5, y - 5),
        _ => format!("<circle cx='{x}' cy='{y}' r='5'/>"),
    };
    let class = match step.event {
        Event::Crash | Event::Restart | Event::CutOff | Event::Reconnect => "fault",
        _ => "",
    };
    let (label, label_y) = (escape(&narration.label), y - 5);
    let mut out = format!(
        "<g class='event {class}' data-from='{number}'>{mark}\
         <text x='{label_x}' y='{label_y}' text-anchor='{anchor}'>{label}</text>"
    );
    let commit_index = step.state_of(step.node).commit_index;
    if commit_index > trace.steps[number - 1].state_of(step.node).commit_index {
        let (committed, y) = (Words::of(trace.scenario.protocol).committed, y + 9);
        out += &format!(
            "<text class='chosen' x='{label_x}' y='{y}' text-anchor='{anchor}'>\
             ✓ {committed} up to {commit_index}</text>"
        );
    }
    out + "</g>\n"
}

/// Node IDs count from 1.
fn x(node: NodeId) -> i64 {
    TIME_X + 20 + LABEL_WIDTH + (node.0 as i64 - 1) * COLUMN_WIDTH
}

fn y(step_number: usize) -> i64 {
    ROW_HEIGHT / 2 + step_number as i64 * ROW_HEIGHT
}

const ROW_HEIGHT: i64 = 34;
const COLUMN_WIDTH: i64 = 160;
const LABEL_WIDTH: i64 = 205;
const TIME_X: i64 = 42;

const ARROWHEAD: &str = "<marker id='arrowhead' viewBox='0 0 10 10' refX='10' refY='5' \
    markerWidth='10' markerHeight='10' markerUnits='userSpaceOnUse' orient='auto'>\
    <path d='M0 1L10 5L0 9z'/></marker>";
