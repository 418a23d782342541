//! [`Trace`]: what the cores did in one run, as data. The words for it are in `narration`.
//!
//! Every change of a [`NodeState`] is a step, so the state before a step is that of the previous one.

use synod_base::{Entry, HardState, LogIndex, LogStart, NodeId, Term};
use synod_consensus::{Description, Progress, Role};

use crate::scenario::Scenario;

/// The record of one run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trace {
    pub scenario: Scenario,
    /// The first is [`Event::Start`].
    pub steps: Vec<Step>,
    /// All messages, in the order of sending.
    pub messages: Vec<Message>,
}

impl Trace {
    /// The message with this ID, which must come from this trace.
    #[must_use]
    pub fn message(&self, id: MessageId) -> &Message {
        &self.messages[id.0]
    }

    /// The nodes at the end of the run.
    #[must_use]
    pub fn final_nodes(&self) -> &[NodeState] {
        &self.steps.last().expect("a trace begins with the start").nodes
    }

    /// How many messages appear in no step.
    #[must_use]
    pub fn omitted_message_count(&self) -> usize {
        let is_received = |id| self.steps.iter().any(|step| step.event == Event::Receive(id));
        let ids = (0..self.messages.len()).map(MessageId);
        ids.filter(|id| self.message(*id).is_routine && !is_received(*id)).count()
    }
}

/// One input to one node, and the node's reaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// Virtual time since the start.
    pub at_ms: u64,
    /// `NodeId::NONE` for the start.
    pub node: NodeId,
    pub event: Event,
    /// Without routine messages.
    pub sent: Vec<MessageId>,
    /// Messages of this step or an earlier one that will never arrive. Without routine messages.
    pub lost: Vec<MessageId>,
    /// The names of the messages that the core made in this step, and that wait for a write.
    pub held: Vec<&'static str>,
    /// What the node knows about its followers, if it leads.
    pub progress: Vec<Progress>,
    /// All nodes after the step, by ascending ID.
    pub nodes: Vec<NodeState>,
}

impl Step {
    /// The state of a node after this step. The node must be a member.
    #[must_use]
    pub fn state_of(&self, node: NodeId) -> &NodeState {
        self.nodes.iter().find(|state| state.id == node).expect("the node is a member")
    }
}

/// The cause of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    Start,
    Tick,
    Receive(MessageId),
    /// The node's oldest pending write became durable.
    Sync,
    /// A client proposed the value that is now the node's last entry.
    Propose,
    /// The node was told to start an election.
    Campaign,
    Crash,
    Restart,
    CutOff,
    Reconnect,
}

/// A position in [`Trace::messages`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MessageId(pub usize);

/// A message that a core sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    pub from: NodeId,
    pub to: NodeId,
    pub content: Description,
    /// A heartbeat, its response, or a repeated acknowledgment. It is shown only if it has an effect.
    pub is_routine: bool,
}

/// One node at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeState {
    pub id: NodeId,
    pub is_voter: bool,
    pub is_cut_off: bool,
    /// `None` while the node is down.
    pub role: Option<Role>,
    /// The leader that it knows, or `NodeId::NONE`.
    pub leader: NodeId,
    pub commit_index: LogIndex,
    /// What the disk will hold once all pending writes are durable.
    pub memory: Stored,
    /// What a crash would leave.
    pub disk: Stored,
}

/// The state that consensus keeps on disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stored {
    pub hard_state: HardState,
    /// The entries after [`LOG_START`].
    pub log: Vec<Entry>,
}

impl Stored {
    /// The entry at this index, unless it is the start or past the end.
    #[must_use]
    pub fn entry(&self, index: LogIndex) -> Option<&Entry> {
        self.log.iter().find(|entry| entry.index == index)
    }

    /// The position of the last entry.
    #[must_use]
    pub fn last(&self) -> LogStart {
        self.log.last().map_or(LOG_START, |last| LogStart { index: last.index, term: last.term })
    }

    /// The entries that `other` does not have.
    #[must_use]
    pub fn entries_missing_from(&self, other: &Stored) -> Vec<Entry> {
        self.log.iter().filter(|entry| !other.log.contains(entry)).cloned().collect()
    }
}

/// The position of the initial membership, which every node has. A core with members cannot start at 0.
pub const LOG_START: LogStart = LogStart { index: LogIndex(1), term: Term(1) };
