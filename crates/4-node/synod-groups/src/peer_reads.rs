//! [`PeerRead`]: a direct read that takes one exchange with a peer, and a turn on neither node.
//!
//! Among two or three voters, the leader and one follower are a majority. The leader reads its slot
//! (`replica/direct_reads.rs`), and the result is valid if the follower is afterwards still in that term.
//! This is the argument of `replica/confirmation.rs`, and needs no clock. The client may be on either node.
//!
//! The executor carries the question to the peer, and must return only the answer to that very question.

use std::any::Any;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{DecodeError, Encoder, GroupId, Instant, NodeId, Term, Wire, lock, wire};

use crate::readers::Readers;
use crate::replica::Access;

/// A replica's role as of its last turn.
#[derive(Default)]
pub(crate) struct Published {
    /// It has sent no vote in a later term. `None` before its first turn.
    pub term: Option<Term>,
    pub is_leader: bool,
    /// A leader's followers, or a follower's leader.
    pub peers: [Option<NodeId>; 2],
    /// The reads that this follower has completed since that turn.
    pub forwarded_count: u32,
    reads_to_skip: u32,
}

/// A read that waits for a peer's answer. Dropping it has no effect.
pub struct PeerRead {
    group: GroupId,
    /// What this node has read as the leader.
    unconfirmed: Option<(Term, Vec<u8>)>,
}

enum Question {
    Ping,
    Term(GroupId),
    Read(GroupId, Bytes),
}

enum Answer {
    Declined,
    Term(Term),
    Read(Term, Bytes),
}

wire!(enum Question { 0 => Ping, 1 => Term(group), 2 => Read(group, request) });
wire!(enum Answer { 0 => Declined, 1 => Term(term), 2 => Read(term, result) });

impl PeerRead {
    /// A question without an effect, to measure the round trip.
    #[must_use]
    pub fn ping() -> Bytes {
        Question::Ping.to_bytes()
    }
}

impl Readers {
    /// The peers of which the next read may ask any one. It is empty if that read should be a call.
    pub fn peers_for_read(&self, group: GroupId) -> impl Iterator<Item = NodeId> {
        let peers = self.slot(group).and_then(|slot| {
            let mut published = lock(&slot.published);
            let is_skipped = published.reads_to_skip > 0;
            published.reads_to_skip -= u32::from(is_skipped);
            (!is_skipped).then_some(published.peers)
        });
        peers.unwrap_or_default().into_iter().flatten()
    }

    /// Like [`Readers::read_directly`], but returns a question for `peer`. `encode` encodes the request.
    pub fn begin_peer_read(
        &self,
        group: GroupId,
        peer: NodeId,
        request: &dyn Any,
        encode: impl FnOnce() -> Bytes,
        read_clocks: impl FnOnce() -> (Instant, Duration),
    ) -> Option<(PeerRead, Bytes)> {
        let slot = self.slot(group)?;
        let is_leader = lock(&slot.published).is_leader;
        let (unconfirmed, question) = if is_leader {
            let result = slot.read(Access::ConfirmedBy(peer), request, read_clocks)?;
            (Some(result), Question::Term(group))
        } else {
            let encoded = encode();
            if encoded.len() > MAX_REQUEST_BYTES {
                return None;
            }
            (None, Question::Read(group, encoded))
        };
        Some((PeerRead { group, unconfirmed }, question.to_bytes()))
    }

    /// Answers a peer's question at once, on any thread.
    pub fn answer_peer_read(
        &self,
        from: NodeId,
        question: Bytes,
        read_clocks: impl FnOnce() -> (Instant, Duration),
    ) -> Result<Bytes, DecodeError> {
        let answer = match Question::from_bytes(question)? {
            Question::Ping => None,
            Question::Term(group) => {
                self.slot(group).and_then(|slot| lock(&slot.published).term).map(Answer::Term)
            }
            Question::Read(group, request) => self
                .slot(group)
                .and_then(|slot| slot.read(Access::ForwardedBy(from), &request, read_clocks))
                .map(|(term, result)| Answer::Read(term, result.into())),
        };
        let mut out = Encoder::with_capacity(256);
        answer.unwrap_or(Answer::Declined).put(&mut out);
        Ok(out.into_bytes())
    }

    /// The result of the read. After `None` the caller must send a call to the leader.
    pub fn finish_peer_read(
        &self,
        read: PeerRead,
        answer: Bytes,
    ) -> Result<Option<Bytes>, DecodeError> {
        let answer = Answer::from_bytes(answer)?;
        // The replica may have been replaced since the read began.
        let Some(slot) = self.slot(read.group) else { return Ok(None) };
        let mut published = lock(&slot.published);
        Ok(match (read.unconfirmed, answer) {
            (Some((own, result)), Answer::Term(term)) if term == own => Some(result.into()),
            (None, Answer::Read(term, result)) if published.term == Some(term) => {
                published.forwarded_count = published.forwarded_count.saturating_add(1);
                Some(result)
            }
            _ => {
                published.reads_to_skip = READS_SKIPPED_AFTER_FAILURE;
                None
            }
        })
    }
}

/// A partition would decline a longer one.
const MAX_REQUEST_BYTES: usize = 64 * 1024;

/// Limits the round trips that are wasted on a busy leader or on uncached keys.
const READS_SKIPPED_AFTER_FAILURE: u32 = 8;
