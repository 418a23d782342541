//! [`Narration`]: what caused one step, and what the node did in it.
//!
//! The actions come from comparing the node's state before and after the step, and from its messages.

use synod_base::NodeId;
use synod_consensus::Role;

use super::transition::Transition;
use super::words::{list, name, names, value};
use super::{commit, messages, rules};
use crate::trace::{Event, Message, Trace};

pub(crate) struct Narration {
    /// A few words for the diagram.
    pub label: String,
    /// A phrase whose subject is the node.
    pub cause: String,
    pub actions: Vec<String>,
    /// Full sentences, if a leader committed entries.
    pub commit_reason: Option<String>,
    pub rule: Option<&'static str>,
}

/// One narration for each step after the start.
pub(crate) fn narrate(trace: &Trace) -> Vec<Narration> {
    let narrate_one = |transition: Transition| {
        let (label, cause) = cause(&transition);
        let commit_reason = commit::reason(&transition);
        let mut actions = Vec::from_iter(refusal(&transition));
        actions.extend(role_change(&transition));
        actions.extend(storage_changes(&transition));
        let committed = transition.newly_committed();
        if let (None, Some(last)) = (&commit_reason, committed.last()) {
            let (index, committed) = (last.index, transition.words.committed);
            actions.push(format!("learns that the log is {committed} up to entry {index}"));
        }
        actions.extend(sends(&transition));
        if actions.is_empty() && commit_reason.is_none() {
            actions.extend(inaction(&transition));
        }
        Narration { label, cause, actions, commit_reason, rule: rules::rule(&transition) }
    };
    Transition::all(trace).map(narrate_one).collect()
}

/// The label and the phrase.
fn cause(transition: &Transition) -> (String, String) {
    let Transition { trace, words, step, before, after, .. } = transition;
    let (label, phrase) = match step.event {
        Event::Start => unreachable!("the start is not a transition"),
        Event::Receive(id) => {
            let Message { from, content, is_routine, .. } = trace.message(id);
            // The fields of any other message were given when it was sent.
            let short = messages::short(content);
            let what = if *is_routine { messages::full(words, content) } else { short.clone() };
            return (short, format!("receives {what} from {}", name(*from)));
        }
        Event::Tick if before.role == Some(Role::Leader) && after.role != before.role => {
            ("no majority", "has not heard from a majority".to_owned())
        }
        Event::Tick if transition.makes("PreVote") || transition.makes("Probe") => {
            ("election timeout", "reaches its election timeout".to_owned())
        }
        Event::Tick => ("retry", "still lacks an answer".to_owned()),
        Event::Sync => {
            let written = words.difference(&after.disk, &before.disk).unwrap_or_default();
            ("durable", format!("has made {written} durable"))
        }
        Event::Propose => {
            let entry = after.memory.log.last().expect("a proposal is appended");
            ("client proposes", format!("is asked by a client to propose {}", value(entry)))
        }
        Event::Campaign => ("starts an election", "is told to start an election".to_owned()),
        Event::Crash => ("crash", "crashes".to_owned()),
        Event::Restart => {
            let entries = after.disk.log.iter().map(|entry| words.entry(entry));
            let stored = list([words.hard_state(after.disk.hard_state)].into_iter().chain(entries));
            ("restart", format!("restarts as {} from its disk: {stored}", words.role(after)))
        }
        Event::CutOff => ("cut off", "is cut off from all other nodes".to_owned()),
        Event::Reconnect => ("reconnected", "can reach the other nodes again".to_owned()),
    };
    (label.to_owned(), phrase)
}

/// Why the node does not grant the request that it received.
fn refusal(transition: &Transition) -> Option<String> {
    let Transition { words, step, before, after, .. } = transition;
    let Message { from, content: request, .. } = transition.received()?;
    let (own, last) = (after.memory.hard_state, before.memory.last());
    let is_election = matches!(request.name, "PreVote" | "RequestVote" | "Probe" | "Prepare");
    let is_from_leader = matches!(request.name, "AppendEntries" | "Accept" | "Heartbeat");
    if request.term < own.term && (is_from_leader || is_election && request.name != "Probe") {
        return Some(format!("refuses, because it is already in {} {}", words.term, own.term));
    }
    let is_granted = match request.name {
        "RequestVote" | "Prepare" => (own.term, own.voted_for) == (request.term, *from),
        // An answer that waits for a write is not in this step.
        _ => !step.held.is_empty() || transition.sent().any(|sent| !sent.content.is_rejection),
    };
    if !is_election || is_granted {
        return None;
    }
    let is_ignored = step.sent.is_empty() && step.held.is_empty();
    let is_taken = request.name != "Probe" && own.term == request.term;
    let reason = if is_taken && own.voted_for != NodeId::NONE {
        let holder = if own.voted_for == after.id { "itself".into() } else { name(own.voted_for) };
        format!("it has given its {} in {} {} to {holder}", words.vote, words.term, own.term)
    } else if transition.is_candidate_behind() && !is_ignored {
        format!("its own log is more up to date (last entry {} of term {})", last.index, last.term)
    } else if after.leader == after.id {
        "it leads".to_owned()
    } else if after.leader != NodeId::NONE {
        format!("it has recently heard from {}", name(after.leader))
    } else {
        return None;
    };
    Some(format!("{}, because {reason}", if is_ignored { "ignores it" } else { "refuses" }))
}

/// What to say about a message that changes nothing visible.
fn inaction(transition: &Transition) -> Option<String> {
    let sender = transition.step.state_of(transition.received()?.from);
    Some(match sender.is_voter {
        true => "has nothing new to do".to_owned(),
        false => format!("does not count the {} toward a majority", transition.words.observer),
    })
}

fn role_change(transition: &Transition) -> Option<String> {
    let Transition { words, before, after, .. } = transition;
    let role = words.role(after);
    let has_new_leader = ![NodeId::NONE, before.leader].contains(&after.leader);
    match transition.new_role() {
        Some(Role::Leader) => {
            let supporters = transition.supporters();
            let (vote, majority) = (words.vote, transition.out_of_voters(&supporters));
            Some(format!("becomes {role} with the {vote}s of {} ({majority})", names(supporters)))
        }
        Some(_) if has_new_leader => {
            Some(format!("becomes {role} and follows {}", name(after.leader)))
        }
        Some(_) => Some(format!("becomes {role}")),
        None => has_new_leader.then(|| format!("follows {}", name(after.leader))),
    }
}

fn storage_changes(transition: &Transition) -> Vec<String> {
    let Transition { words, step, before, after, .. } = transition;
    if step.event == Event::Crash {
        let lost = words.difference(&before.memory, &after.memory);
        return Vec::from_iter(lost.map(|lost| format!("loses {lost}, which was not durable")));
    }
    let mut changes = Vec::new();
    let overwritten = transition.overwritten();
    if !overwritten.is_empty() {
        changes.push(format!("discards {}", words.entries(&overwritten)));
    }
    let written = words.difference(&after.memory, &before.memory);
    changes.extend(written.map(|written| format!("writes {written}")));
    let mut held = step.held.clone();
    held.dedup();
    if !held.is_empty() {
        changes.push(format!(
            "delays {} until the write is durable",
            list(held.into_iter().map(str::to_owned))
        ));
    }
    changes
}

/// Equal messages to several nodes share a phrase.
fn sends(transition: &Transition) -> Vec<String> {
    let Transition { trace, words, step, .. } = transition;
    let mut groups: Vec<(String, Vec<NodeId>)> = Vec::new();
    for message in transition.sent() {
        let text = messages::full(words, &message.content);
        match groups.iter_mut().find(|(other, _)| *other == text) {
            Some((_, receivers)) => receivers.push(message.to),
            None => groups.push((text, vec![message.to])),
        }
    }
    let phrase = |(text, receivers)| format!("sends {text} to {}", names(receivers));
    let mut phrases: Vec<String> = groups.into_iter().map(phrase).collect();
    for Message { to, content, .. } in step.lost.iter().map(|id| trace.message(*id)) {
        phrases.push(format!("{} to {} is lost", content.name, name(*to)));
    }
    phrases
}
