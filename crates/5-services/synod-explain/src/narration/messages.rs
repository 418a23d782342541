//! The phrases for a message: a full one with its fields, and a short one for its arrival.

use synod_base::LogIndex;
use synod_consensus::Description;

use super::words::{Words, list, value};

/// `AppendEntries(term 2, entry 3 "hello world", committed up to 2)`
pub(super) fn full(words: &Words, message: &Description) -> String {
    let index = message.index.unwrap_or_default();
    let log_term = message.log_term.unwrap_or_default();
    let commit = format!("{} up to {}", words.committed, message.commit.unwrap_or_default());
    let mut fields = vec![format!("{} {}", words.term, message.term)];
    match message.name {
        "PreVote" | "RequestVote" | "Promise" => {
            fields.push(format!("last entry {index} of {} {log_term}", words.term));
        }
        "AppendEntries" | "Accept" | "FetchResponse" => {
            let entries = message.entries.iter();
            fields.extend(entries.map(|entry| format!("entry {} {}", entry.index, value(entry))));
            if message.entries.is_empty() {
                fields.push("no entries".to_owned());
            }
            fields.push(commit);
        }
        "AppendEntriesResponse" | "Mismatch" if message.is_rejection => {
            fields.push(format!("no match at entry {index}"));
        }
        // Raft answers a leader of an old term with index 0.
        "AppendEntriesResponse" | "Accepted" if index != LogIndex(0) => {
            fields.push(format!("durable up to {index}"));
        }
        "Fetch" => fields.push(format!("entries after {index}")),
        "Decide" => fields.push(format!("{} up to {index}", words.committed)),
        // The leader sends 0 to a node that has not acknowledged anything yet.
        "Heartbeat" if message.commit != Some(LogIndex(0)) => fields.push(commit),
        _ => fields.extend(answer(message).map(str::to_owned)),
    }
    format!("{}({})", message.name, fields.join(", "))
}

/// `AppendEntries(entry 3)`
pub(super) fn short(message: &Description) -> String {
    let indexes = list(message.entries.iter().map(|entry| entry.index.to_string()));
    match (answer(message), message.entries.len()) {
        (Some(answer), _) => format!("{}({answer})", message.name),
        (None, 0) => message.name.to_owned(),
        (None, 1) => format!("{}(entry {indexes})", message.name),
        (None, _) => format!("{}(entries {indexes})", message.name),
    }
}

fn answer(message: &Description) -> Option<&'static str> {
    match (message.name, message.is_rejection) {
        ("PreVoteResponse" | "RequestVoteResponse" | "ProbeResponse", false) => Some("yes"),
        (name, true) if name.ends_with("Response") => Some("no"),
        _ => None,
    }
}
