//! The layout of a trace for a terminal. Each rule of the protocol is printed only the first time.

use crate::narration::{self, Words, name};
use crate::trace::{Event, Trace};

/// The trace as plain text: the steps, the final state of the nodes, and the result.
#[must_use]
pub fn to_text(trace: &Trace) -> String {
    let mut out = narration::title(trace) + "\n\n";
    out += &wrap("", "", &narration::introduction(trace));
    out += &wrap("", "", &narration::omissions(trace));
    out += "\nstep    ms  node\n";
    out += &steps(trace);
    out += "\n";
    out += &final_state(trace);
    for paragraph in narration::conclusion(trace) {
        out += "\n";
        out += &wrap("", "", &paragraph);
    }
    out
}

fn steps(trace: &Trace) -> String {
    let mut out = String::new();
    let mut printed_rules = Vec::new();
    for ((number, step), described) in
        trace.steps.iter().enumerate().skip(1).zip(narration::narrate(trace))
    {
        if number > 1 && !matches!(step.event, Event::Receive(_) | Event::Sync) {
            out += "\n";
        }
        let columns = format!("{number:>4} {:>5}  {}  ", step.at_ms, name(step.node));
        let indent = " ".repeat(columns.len());
        out += &wrap_phrases(&columns, [vec![described.cause], described.actions].concat());
        if let Some(reason) = described.commit_reason {
            out += &wrap(&format!("{indent}=> "), &format!("{indent}   "), &reason);
        }
        if let Some(rule) = described.rule.filter(|rule| !printed_rules.contains(rule)) {
            let margin = format!("{indent}| ");
            out += &wrap(&margin, &margin, rule);
            printed_rules.push(rule);
        }
    }
    out
}

fn final_state(trace: &Trace) -> String {
    let words = Words::of(trace.scenario.protocol);
    let nodes = trace.final_nodes();
    let width = nodes.iter().map(|node| words.role(node).len()).max().unwrap_or(0);
    let mut out = "On disk at the end:\n".to_owned();
    for node in nodes {
        let columns = format!("  {}  {:width$}  ", name(node.id), words.role(node));
        let mut stored = vec![words.hard_state(node.disk.hard_state)];
        stored.extend(node.disk.log.iter().map(|entry| words.entry(entry)));
        out += &wrap_phrases(&columns, stored);
    }
    out
}

/// Joins phrases with semicolons, and breaks lines between phrases where possible.
fn wrap_phrases(columns: &str, phrases: Vec<String>) -> String {
    let indent = " ".repeat(columns.len());
    let mut lines: Vec<String> = Vec::new();
    for phrase in phrases {
        let room = MAX_COLUMNS.saturating_sub(columns.len() + "; ".len() + phrase.chars().count());
        match lines.last_mut() {
            Some(line) if line.chars().count() <= room => *line += &format!("; {phrase}"),
            _ => lines.push(phrase),
        }
    }
    let prefixes = std::iter::once(columns).chain(std::iter::repeat(indent.as_str()));
    prefixes.zip(lines).map(|(prefix, line)| wrap(prefix, &format!("{indent}  "), &line)).collect()
}

/// Breaks the text into lines, each with a prefix and a line feed.
fn wrap(first_prefix: &str, prefix: &str, text: &str) -> String {
    let mut words = split_outside_quotes(text);
    let mut line = format!("{first_prefix}{}", words.next().unwrap_or_default());
    let mut out = String::new();
    for word in words {
        if line.chars().count() + 1 + word.chars().count() > MAX_COLUMNS {
            out += &format!("{line}\n");
            line = format!("{prefix}{word}");
        } else {
            line += &format!(" {word}");
        }
    }
    out + &line + "\n"
}

/// Splits at spaces, but keeps a value in one piece.
fn split_outside_quotes(text: &str) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    text.split(move |c| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        c == ' ' && !is_quoted
    })
}

const MAX_COLUMNS: usize = 100;
