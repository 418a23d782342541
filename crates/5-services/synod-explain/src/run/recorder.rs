//! [`Recorder`]: builds the trace, and leaves out the steps in which nothing happens.

use synod_base::NodeId;
use synod_consensus::{Description, describe, heartbeat};

use crate::scenario::Scenario;
use crate::trace::{Event, Message, MessageId, Step, Trace};

pub(super) struct Recorder {
    pub trace: Trace,
}

impl Recorder {
    pub fn new(scenario: Scenario) -> Self {
        Recorder { trace: Trace { scenario, steps: Vec::new(), messages: Vec::new() } }
    }

    pub fn on_message(&mut self, from: NodeId, message: &synod_consensus::Message) -> MessageId {
        let (to, content) = (message.to, decode(message));
        let repeats = |earlier: &Message| {
            let Description { name, term, index, is_rejection, .. } = earlier.content;
            (earlier.from, earlier.to, name) == (from, to, content.name)
                && (term, index, is_rejection) == (content.term, content.index, false)
        };
        let is_acknowledgment =
            matches!(content.name, "AppendEntriesResponse" | "Accepted") && !content.is_rejection;
        let is_routine = heartbeat(&message.body).is_some()
            || is_acknowledgment && self.trace.messages.iter().any(repeats);
        self.trace.messages.push(Message { from, to, content, is_routine });
        MessageId(self.trace.messages.len() - 1)
    }

    pub fn on_step(&mut self, mut step: Step) {
        step.sent.retain(|id| !self.is_routine(*id));
        step.lost.retain(|id| !self.is_routine(*id));
        let has_routine_cause = match step.event {
            Event::Tick => true,
            Event::Receive(id) => self.is_routine(id),
            _ => false,
        };
        let changes_state = self.trace.steps.last().is_none_or(|last| last.nodes != step.nodes);
        if !has_routine_cause || changes_state || !step.sent.is_empty() {
            self.trace.steps.push(step);
        }
    }

    pub fn is_routine(&self, id: MessageId) -> bool {
        self.trace.message(id).is_routine
    }
}

pub(super) fn decode(message: &synod_consensus::Message) -> Description {
    describe(&message.body).expect("a core's own message decodes")
}
