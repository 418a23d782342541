//! The encoding of Raft messages: tag, receiver, sender, term, then the fields of the message type.
//!
//! The tags are the numbers of the raft crate's message kinds, so that a trace reads like its
//! documentation; kinds that a replica sends only to itself have no encoding. Payloads of entries are
//! slices of the received frame. Decoding checks everything that a message alone can show to be wrong,
//! because the raft crate panics on much of it; what depends on this replica's state is checked in
//! `admission`.

use bytes::Bytes;
use raft::eraftpb::{self as pb, MessageType};
use synod_base::{DecodeError, Decoder, Encoder, Entry, LogIndex, LogStart, NodeId, Term, Wire};

use super::convert;
use crate::core::{Membership, Message, MessageKind, ReadContext, StepError};
use crate::describe::{Description, Heartbeat};
use crate::epoch::Epoch;
use crate::limits::MAX_POSITION;

pub(crate) fn heartbeat(tag: u8) -> Option<Heartbeat> {
    match tag {
        kind if kind == MessageType::MsgHeartbeat as u8 => Some(Heartbeat::Beat),
        kind if kind == MessageType::MsgHeartbeatResponse as u8 => Some(Heartbeat::Answer),
        _ => None,
    }
}

pub(crate) fn is_vote(tag: u8) -> bool {
    tag == MessageType::MsgRequestVote as u8 || tag == MessageType::MsgRequestVoteResponse as u8
}

pub(crate) fn describe(body: Bytes) -> Result<Description, StepError> {
    use MessageType as M;
    let message = decode(body)?;
    let (term, is_rejection) = (Term(message.term), message.reject);
    let (index, commit) = (Some(LogIndex(message.index)), Some(LogIndex(message.commit)));
    let log_term = Some(Term(message.log_term));
    let plain = |name| Description { name, term, is_rejection, ..Description::default() };
    Ok(match message.get_msg_type() {
        M::MsgRequestPreVote => Description { index, log_term, ..plain("PreVote") },
        M::MsgRequestPreVoteResponse => plain("PreVoteResponse"),
        M::MsgRequestVote => Description { index, log_term, ..plain("RequestVote") },
        M::MsgRequestVoteResponse => plain("RequestVoteResponse"),
        M::MsgAppend => {
            let entries = message.entries.iter().map(convert::entry_from_raft).collect();
            Description { index, log_term, commit, entries, ..plain("AppendEntries") }
        }
        M::MsgAppendResponse => Description { index, commit, ..plain("AppendEntriesResponse") },
        M::MsgHeartbeat => Description { commit, ..plain("Heartbeat") },
        M::MsgHeartbeatResponse => Description { commit, ..plain("HeartbeatResponse") },
        M::MsgReadIndex => plain("ReadIndex"),
        M::MsgReadIndexResp => Description { index, ..plain("ReadIndexResponse") },
        M::MsgSnapshot => {
            let (at, membership) = convert::snapshot_from_raft(message.get_snapshot());
            let (index, log_term, membership) = (Some(at.index), Some(at.term), Some(membership));
            Description { index, log_term, membership, ..plain("InstallSnapshot") }
        }
        M::MsgTimeoutNow => plain("TimeoutNow"),
        kind => unreachable!("{kind:?} does not decode"),
    })
}

/// Encodes a message of the raft crate.
pub(super) fn encode(message: &pb::Message, epoch: Epoch) -> Message {
    let kind = match message.get_msg_type() {
        MessageType::MsgSnapshot => {
            let (at, _) = convert::snapshot_from_raft(message.get_snapshot());
            MessageKind::Snapshot { at }
        }
        _ => MessageKind::Ordinary,
    };
    let payloads: usize = message.entries.iter().map(convert::entry_bytes).sum();
    let mut body = epoch.start_message(64 + payloads);
    body.u8(message.get_msg_type() as u8).u64(message.to).u64(message.from).var(message.term);
    encode_rest(message, &mut body);
    Message { to: NodeId(message.to), kind, body: body.into_bytes() }
}

fn encode_rest(message: &pb::Message, body: &mut Encoder) {
    use MessageType as M;
    match message.get_msg_type() {
        M::MsgAppend => {
            body.var(message.log_term).var(message.index).var(message.commit);
            body.var(message.entries.len() as u64);
            for entry in &message.entries {
                convert::entry_from_raft(entry).put(body);
            }
        }
        M::MsgAppendResponse => {
            body.var(message.index).var(message.commit).bool(message.reject);
            if message.reject {
                body.var(message.reject_hint).var(message.log_term);
            }
        }
        M::MsgRequestVote | M::MsgRequestPreVote => {
            body.var(message.log_term).var(message.index);
            body.var(message.commit).var(message.commit_term);
            body.bool(message.context == raft::CAMPAIGN_TRANSFER);
        }
        M::MsgRequestVoteResponse | M::MsgRequestPreVoteResponse => {
            body.bool(message.reject).var(message.commit).var(message.commit_term);
        }
        M::MsgSnapshot => {
            let (at, membership) = convert::snapshot_from_raft(message.get_snapshot());
            (at, membership).put(body);
        }
        M::MsgHeartbeat | M::MsgHeartbeatResponse => {
            // An empty context stands for none: a read's has a fixed length.
            body.var(message.commit).bytes(&message.context);
        }
        M::MsgTimeoutNow => {}
        M::MsgReadIndex | M::MsgReadIndexResp => {
            body.var(message.index);
            body.bytes(&message.entries[0].data);
        }
        kind => unreachable!("{kind:?} never leaves a replica"),
    }
}

/// Decodes and checks what the message alone can show.
pub(super) fn decode(body: Bytes) -> Result<pb::Message, StepError> {
    let mut input = Decoder::new(body);
    let mut message = pb::Message::default();
    let kind = message_kind(input.u8("message kind")?)?;
    message.set_msg_type(kind);
    message.to = input.u64("receiver")?;
    message.from = input.u64("sender")?;
    message.term = position(&mut input, "term")?;
    if message.to == 0 || message.from == 0 {
        return Err(StepError::Forbidden("the sender or receiver ID is 0"));
    }
    // The raft crate takes a message without a term for one of its own.
    if (message.term == 0) != (kind == MessageType::MsgReadIndex) {
        return Err(StepError::Forbidden(
            "the term is missing, or is set on a message type that has none",
        ));
    }
    decode_rest(kind, &mut input, &mut message)?;
    input.finish()?;
    Ok(message)
}

/// The kinds that peers send each other.
fn message_kind(tag: u8) -> Result<MessageType, StepError> {
    use MessageType as M;
    const FROM_PEERS: [MessageType; 12] = [
        M::MsgAppend,
        M::MsgAppendResponse,
        M::MsgRequestVote,
        M::MsgRequestVoteResponse,
        M::MsgSnapshot,
        M::MsgHeartbeat,
        M::MsgHeartbeatResponse,
        M::MsgTimeoutNow,
        M::MsgReadIndex,
        M::MsgReadIndexResp,
        M::MsgRequestPreVote,
        M::MsgRequestPreVoteResponse,
    ];
    if let Some(kind) = FROM_PEERS.into_iter().find(|k| *k as u8 == tag) {
        return Ok(kind);
    }
    if tag <= M::MsgRequestPreVoteResponse as u8 {
        return Err(StepError::Forbidden("the message type is for local use only"));
    }
    Err(DecodeError::Invalid { what: "message kind", value: u64::from(tag) }.into())
}

fn decode_rest(
    kind: MessageType,
    input: &mut Decoder,
    message: &mut pb::Message,
) -> Result<(), StepError> {
    use MessageType as M;
    match kind {
        M::MsgAppend => decode_append(input, message)?,
        M::MsgAppendResponse => {
            message.index = position(input, "index")?;
            message.commit = position(input, "commit")?;
            message.reject = input.bool("reject")?;
            if message.reject {
                message.reject_hint = position(input, "reject hint")?;
                message.log_term = position(input, "log term")?;
                if message.reject_hint > message.index {
                    return Err(StepError::Forbidden(
                        "the rejection hint is past the rejected index",
                    ));
                }
            }
        }
        M::MsgRequestVote | M::MsgRequestPreVote => {
            message.log_term = position(input, "log term")?;
            message.index = position(input, "index")?;
            message.commit = position(input, "commit")?;
            message.commit_term = position(input, "commit term")?;
            if input.bool("transfer")? {
                message.context = Bytes::from_static(raft::CAMPAIGN_TRANSFER);
            }
        }
        M::MsgRequestVoteResponse | M::MsgRequestPreVoteResponse => {
            message.reject = input.bool("reject")?;
            message.commit = position(input, "commit")?;
            message.commit_term = position(input, "commit term")?;
        }
        M::MsgSnapshot => decode_snapshot(input, message)?,
        M::MsgHeartbeat | M::MsgHeartbeatResponse => {
            message.commit = position(input, "commit")?;
            message.context = input.bytes("read context")?;
            if !message.context.is_empty() {
                ReadContext::from_bytes(&message.context)?;
            }
        }
        M::MsgTimeoutNow => {}
        M::MsgReadIndex | M::MsgReadIndexResp => {
            message.index = position(input, "index")?;
            let data = input.bytes("read context")?;
            ReadContext::from_bytes(&data)?;
            let entry = pb::Entry { data, ..Default::default() };
            message.set_entries(vec![entry].into());
        }
        kind => unreachable!("{kind:?} is none that peers send"),
    }
    Ok(())
}

fn decode_append(input: &mut Decoder, message: &mut pb::Message) -> Result<(), StepError> {
    message.log_term = position(input, "log term")?;
    message.index = position(input, "index")?;
    message.commit = position(input, "commit")?;
    // The raft crate answers "term 0" for positions that it does not have.
    if (message.log_term == 0) != (message.index == 0) {
        return Err(StepError::Forbidden(
            "the append's previous index and previous term are inconsistent",
        ));
    }
    let (mut index, mut term) = (message.index, message.log_term);
    let mut entries = Vec::new();
    for _ in 0..input.count("entries")? {
        let entry = Entry::take(input)?;
        if entry.index.0 != index + 1 || entry.index.0 > MAX_POSITION {
            return Err(StepError::Forbidden("the entries are not consecutive"));
        }
        if entry.term.0 < term.max(1) || entry.term.0 > message.term {
            return Err(StepError::Forbidden("an entry has an invalid term"));
        }
        (index, term) = (entry.index.0, entry.term.0);
        entries.push(convert::entry_to_raft(&entry));
    }
    message.set_entries(entries.into());
    Ok(())
}

fn decode_snapshot(input: &mut Decoder, message: &mut pb::Message) -> Result<(), StepError> {
    let index = position(input, "snapshot index")?;
    let term = position(input, "snapshot term")?;
    if index == 0 || term == 0 || term > message.term {
        return Err(StepError::Forbidden("the snapshot has an invalid index or term"));
    }
    let membership = Membership::take(input)?;
    if membership.validate().is_err() {
        return Err(StepError::Forbidden("the snapshot has an invalid membership"));
    }
    let at = LogStart { index: LogIndex(index), term: Term(term) };
    message.set_snapshot(convert::snapshot_to_raft(at, &membership));
    Ok(())
}

fn position(input: &mut Decoder, what: &'static str) -> Result<u64, DecodeError> {
    match input.var(what)? {
        value if value <= MAX_POSITION => Ok(value),
        value => Err(DecodeError::Invalid { what, value }),
    }
}

impl ReadContext {
    pub(super) fn to_bytes(self) -> Bytes {
        let mut out = Encoder::with_capacity(20);
        out.u64(self.node.0).u32(self.start_number).u64(self.counter);
        out.into_bytes()
    }

    pub(super) fn from_bytes(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut input = Decoder::new(bytes.clone());
        let context = ReadContext {
            node: NodeId(input.u64("read node")?),
            start_number: input.u32("read start number")?,
            counter: input.u64("read counter")?,
        };
        input.finish()?;
        Ok(context)
    }
}
