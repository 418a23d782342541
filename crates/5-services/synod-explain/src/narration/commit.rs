//! Why a leader considers entries committed (in Paxos, chosen).
//!
//! The nodes that are named are those that the leader counted: its followers by their acknowledgments, and
//! itself by its disk. Others may have the entry too, without the leader knowing.

use synod_base::NodeId;
use synod_consensus::Role;

use super::transition::Transition;
use super::words::{name, names};

/// `None` unless a leader advanced its commit index by counting copies.
pub(super) fn reason(transition: &Transition) -> Option<String> {
    let Transition { words, step, after, .. } = transition;
    let entries = transition.newly_committed();
    let (last, earlier) = entries.split_last()?;
    if after.role != Some(Role::Leader) || last.term != after.memory.hard_state.term {
        return None;
    }
    let followers = step.progress.iter().filter(|follower| follower.matched >= last.index);
    let own = after.disk.log.contains(last).then_some(after.id);
    let holders = followers.map(|follower| follower.node).chain(own);
    let (voters, observers): (Vec<NodeId>, Vec<NodeId>) =
        holders.partition(|node| step.state_of(*node).is_voter);
    let mut reason = format!(
        "{leader} knows that {entry} is {committed}: it is durable on {holders}, a majority \
         ({majority}), and is from {leader}'s own {term}.",
        leader = name(after.id),
        entry = words.entry(last),
        committed = words.committed,
        holders = names(voters.iter().copied()),
        majority = transition.out_of_voters(&voters),
        term = words.term,
    );
    if !observers.is_empty() {
        let (role, observers) = (words.observer, names(observers));
        reason += &format!(" The copy on {role} {observers} does not count.");
    }
    if !earlier.is_empty() {
        let (committed, earlier) = (words.committed, words.entries(earlier));
        reason += &format!(" Everything before it is {committed} with it: {earlier}.");
    }
    Some(reason)
}
