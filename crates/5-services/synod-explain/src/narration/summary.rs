//! What is said about a run as a whole: its setup, what is left out, and its result.

use synod_base::{ConsensusProtocol, Entry};

use super::commit;
use super::transition::Transition;
use super::words::{Words, name, names, value};
use crate::scenario::Fault;
use crate::trace::{Event, LOG_START, Trace};

pub(crate) fn title(trace: &Trace) -> String {
    let fault = match trace.scenario.fault {
        None => "",
        Some(Fault::Crash) => ", the leader crashes",
        Some(Fault::Partition) => ", the leader is cut off",
        Some(Fault::Duel) => ", two nodes campaign at once",
    };
    let (protocol, seed) = (Words::of(trace.scenario.protocol).protocol, trace.scenario.seed);
    format!("{protocol} on {} nodes{fault} (seed {seed})", trace.final_nodes().len())
}

pub(crate) fn introduction(trace: &Trace) -> String {
    let words = Words::of(trace.scenario.protocol);
    let (voters, observers): (Vec<_>, Vec<_>) =
        trace.final_nodes().iter().partition(|node| node.is_voter);
    let mut text = format!("{} are {}", names(voters.iter().map(|node| node.id)), words.voters);
    text += match trace.scenario.protocol {
        ConsensusProtocol::Raft => ", and start as followers.",
        ConsensusProtocol::Paxos => ". Each is also a learner, and may become a proposer.",
    };
    for observer in observers {
        text += &format!(" The {} {} only receives the log.", words.observer, name(observer.id));
    }
    let (term, index) = (LOG_START.term, LOG_START.index);
    text + &format!(
        " All start in {} {term} with entry {index}, the list of members. They run Synod's real \
         {} code; the network, the disks and the time are virtual.",
        words.term, words.protocol,
    )
}

pub(crate) fn omissions(trace: &Trace) -> String {
    format!(
        "Heartbeats, their responses and repeated acknowledgments are left out unless they have an \
         effect: {} of {} messages in this run.",
        trace.omitted_message_count(),
        trace.messages.len(),
    )
}

/// One paragraph for each proposed value.
pub(crate) fn conclusion(trace: &Trace) -> Vec<String> {
    let proposals = Transition::all(trace).filter(|one| one.step.event == Event::Propose);
    let entries = proposals.filter_map(|proposal| proposal.after.memory.log.last());
    entries.map(|entry| chosen(trace, entry).unwrap_or_else(|| not_chosen(trace, entry))).collect()
}

fn chosen(trace: &Trace, entry: &Entry) -> Option<String> {
    let first = Transition::all(trace).find(|one| one.newly_committed().contains(entry))?;
    let knowing = trace.final_nodes().iter().filter(|node| node.commit_index >= entry.index);
    Some(format!(
        "{} is {}, and {} know it. Since step {}, {}",
        value(entry),
        first.words.committed,
        names(knowing.map(|node| node.id)),
        first.number,
        commit::reason(&first).expect("a leader is the first to know of a commit"),
    ))
}

fn not_chosen(trace: &Trace, entry: &Entry) -> String {
    let committed = Words::of(trace.scenario.protocol).committed;
    let states = trace.steps.iter().flat_map(|step| &step.nodes);
    let holders = names(states.filter(|node| node.disk.log.contains(entry)).map(|node| node.id));
    let mut text =
        format!("{} was never {committed}: it was durable only on {holders}.", value(entry));
    for discarding in Transition::all(trace).filter(|one| one.overwritten().contains(entry)) {
        let (node, number) = (name(discarding.step.node), discarding.number);
        text += &format!(" In step {number}, {node} overwrote it.");
    }
    text
}
