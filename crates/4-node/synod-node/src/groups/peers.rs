//! Which other hosts are alive. Groups at rest rely on it instead of on heartbeats of their own.
//!
//! Silence is counted in ticks, of which few are made up for: a node that was paused itself does not find
//! all others dead.

use std::collections::BTreeMap;

use synod_base::NodeId;

use super::message::Beat;

/// Those that were heard within an election timeout.
#[derive(Debug)]
pub(super) struct Peers {
    me: NodeId,
    alive: BTreeMap<NodeId, Peer>,
}

#[derive(Debug)]
struct Peer {
    beat: Beat,
    silent_ticks: u32,
    /// Frames to it were dropped since it was last heard.
    is_cut: bool,
}

impl Peers {
    pub fn new(me: NodeId) -> Self {
        Peers { me, alive: BTreeMap::new() }
    }

    /// A frame has come. Whether its sender is back, or has started anew.
    pub fn hear(&mut self, from: NodeId, beat: Beat) -> bool {
        let known = self.alive.get(&from).map(|peer| peer.beat.start_number);
        if known <= Some(beat.start_number) {
            self.alive.insert(from, Peer { beat, silent_ticks: 0, is_cut: false });
        }
        known < Some(beat.start_number)
    }

    /// Those that have been silent for so long with this tick.
    pub fn tick(&mut self, patience: u32) -> Vec<NodeId> {
        let silent = self.alive.extract_if(.., |_, peer| {
            peer.silent_ticks += 1;
            peer.silent_ticks >= patience
        });
        silent.map(|(node, _)| node).collect()
    }

    pub fn cut(&mut self, node: NodeId) {
        self.alive.entry(node).and_modify(|peer| peer.is_cut = true);
    }

    pub fn is_alive(&self, node: NodeId) -> bool {
        node == self.me || self.alive.contains_key(&node)
    }

    /// The start number of a peer that would get a call, and stay to answer it.
    pub fn callable(&self, node: NodeId) -> Option<u32> {
        let peer = self.alive.get(&node).filter(|peer| !peer.is_cut && !peer.beat.is_leaving)?;
        Some(peer.beat.start_number)
    }

    pub fn has_replicas(&self, node: NodeId) -> bool {
        self.alive.get(&node).is_some_and(|peer| peer.beat.has_replicas)
    }
}
