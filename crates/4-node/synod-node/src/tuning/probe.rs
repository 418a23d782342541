//! [`Probe`]: the message with which nodes measure round trips and exchange the inputs of leader placement.
//!
//! It is a list of numbers in a `Refuse` frame that refuses nothing, which older versions ignore.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::{Instant, NodeId, ProposalId, Term};

use crate::frame::Frame;
use crate::request::RequestError;

/// A request or its response. All fields except `sent_at` describe the sender.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Probe {
    pub is_response: bool,
    pub is_in_cooldown: bool,
    /// When the request left, by the clock of the node that sent it.
    pub sent_at: Instant,
    pub requests: u64,
    pub explicit_term: Term,
    pub round_trips: BTreeMap<NodeId, Duration>,
}

impl Probe {
    pub fn to_frame(&self) -> Frame {
        let flags =
            u64::from(self.is_response) * RESPONSE + u64::from(self.is_in_cooldown) * COOLDOWN;
        let head = [flags, self.sent_at.as_nanos(), self.requests, self.explicit_term.0];
        let times = self.round_trips.iter().flat_map(|(to, time)| [to.0, time.as_micros() as u64]);
        let item = |number| (id_of(number), RequestError::ChangeInProgress);
        Frame::Refuse { items: head.into_iter().chain(times).map(item).collect() }
    }

    /// `None` for any other frame.
    pub fn from_frame(frame: &Frame) -> Option<Probe> {
        let Frame::Refuse { items } = frame else { return None };
        let mut numbers =
            items.iter().map_while(|(id, _)| (*id == id_of(id.counter)).then_some(id.counter));
        let flags = numbers.next()?;
        let mut probe = Probe {
            is_response: flags & RESPONSE != 0,
            is_in_cooldown: flags & COOLDOWN != 0,
            sent_at: Instant::from_nanos(numbers.next()?),
            requests: numbers.next()?,
            explicit_term: Term(numbers.next()?),
            round_trips: BTreeMap::new(),
        };
        while let Some(node) = numbers.next() {
            let micros = u32::try_from(numbers.next()?).ok()?;
            probe.round_trips.insert(NodeId(node), Duration::from_micros(micros.into()));
        }
        Some(probe)
    }
}

/// No proposal has this ID. `protocol_change.rs` uses the start numbers 1 and 2.
fn id_of(number: u64) -> ProposalId {
    ProposalId { node: NodeId::NONE, start_number: 3, counter: number }
}

const RESPONSE: u64 = 1;
const COOLDOWN: u64 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_survives_encoding_and_a_truncated_one_is_ignored() {
        let probe = Probe {
            is_response: false,
            is_in_cooldown: true,
            sent_at: Instant::from_nanos(7),
            requests: 8,
            explicit_term: Term(9),
            round_trips: BTreeMap::from([(NodeId(u64::MAX), Duration::from_millis(40))]),
        };
        let frame = Frame::decode(probe.to_frame().encode()).unwrap();
        assert_eq!(Probe::from_frame(&frame), Some(probe));
        let Frame::Refuse { items } = frame else { panic!("{frame:?}") };
        for length in [0, 3, 5] {
            assert_eq!(Probe::from_frame(&Frame::Refuse { items: items[..length].to_vec() }), None);
        }
    }
}
