//! The payload of a log entry: a batch of items, each under the id of its proposal.
//!
//! One loop turn of the leader becomes one entry, so the cost of an entry is shared by
//! all commands that arrived meanwhile.

use bytes::Bytes;
use synod_base::limits::MAX_ENTRY_BYTES;
use synod_base::{
    ConsensusProtocol, DecodeError, Decoder, Encoder, FormatVersion, NodeId, ProposalId, Wire, wire,
};
use synod_state::auth::{AuthCommand, Identity};
use synod_state::kv::Command;
use synod_state::kv::follow::FollowCommand;

use crate::member::Member;
use crate::queue::ITEM_OVERHEAD_BYTES;

/// One replicated change.
#[derive(Clone, PartialEq, Debug)]
pub enum Item {
    /// A key-value command without an identity, applied as `Identity::Nobody`.
    Kv(Command),
    /// A member's name and client URLs, published by each node after it starts.
    Attributes { member: NodeId, name: String, client_urls: Vec<String> },
    /// Replaces a member's peer URLs.
    PeerUrls { member: NodeId, peer_urls: Vec<String> },
    /// A membership change. It is forwarded as an item, but the leader turns it into a membership entry,
    /// so it never appears in a normal one.
    Change(ChangeOp),
    /// A key-value command on behalf of an identity.
    KvBy(Identity, Command),
    /// A change of users or roles.
    Auth(Identity, AuthCommand),
    /// Raises the cluster's format, if it is stored in the data directories of all members.
    Format { format: FormatVersion, stored_on: Vec<NodeId> },
    /// A step of a move from etcd, which was authorized before it was proposed. Needs format 5.
    Follow(Box<FollowCommand>),
}

/// A change of membership, as clients ask for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangeOp {
    /// Adds a learner or a voter, according to `is_learner`.
    Add(Member),
    Remove(NodeId),
    /// A learner becomes a voter.
    Promote(NodeId),
    /// Older versions cannot decode it (`version/poll.rs`).
    SetProtocol(ConsensusProtocol),
}

wire!(enum Item {
    0 => Kv(command),
    1 => Attributes { member, name, client_urls },
    2 => PeerUrls { member, peer_urls },
    3 => Change(op),
    4 => KvBy(who, command),
    5 => Auth(who, command),
    6 => Format { format, stored_on },
    7 => Follow(command),
});
wire!(enum ChangeOp {
    0 => Add(member), 1 => Remove(node), 2 => Promote(node), 3 => SetProtocol(protocol),
});

/// Packs encoded items into as few entry payloads as the entry limit allows, in order.
#[must_use]
pub fn pack(items: &[(ProposalId, Bytes)]) -> Vec<Bytes> {
    let mut payloads = Vec::new();
    let mut out = Encoder::with_capacity(payload_hint(items));
    for (id, item) in items {
        if !out.is_empty() && out.len() + item.len() + ITEM_OVERHEAD_BYTES > MAX_ENTRY_BYTES {
            payloads.push(std::mem::take(&mut out).into_bytes());
        }
        id.put(&mut out);
        out.bytes(item);
    }
    if !out.is_empty() {
        payloads.push(out.into_bytes());
    }
    payloads
}

/// Takes a payload apart again; the items are slices of it.
pub fn unpack(payload: Bytes) -> Result<Vec<(ProposalId, Bytes)>, DecodeError> {
    let mut input = Decoder::new(payload);
    let mut items = Vec::new();
    while input.remaining() > 0 {
        items.push((ProposalId::take(&mut input)?, input.bytes("item")?));
    }
    Ok(items)
}

fn payload_hint(items: &[(ProposalId, Bytes)]) -> usize {
    let total: usize = items.iter().map(|(_, item)| item.len() + ITEM_OVERHEAD_BYTES).sum();
    total.min(MAX_ENTRY_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(counter: u64) -> ProposalId {
        ProposalId { node: NodeId(1), start_number: 1, counter }
    }

    #[test]
    fn items_come_back_in_order_over_several_payloads() {
        let big = Bytes::from(vec![7u8; MAX_ENTRY_BYTES / 2]);
        let items: Vec<_> = (0..5).map(|n| (id(n), big.clone())).collect();
        let payloads = pack(&items);
        assert!(payloads.len() >= 3);
        let back: Vec<_> = payloads.into_iter().flat_map(|p| unpack(p).unwrap()).collect();
        assert_eq!(back, items);
    }

    #[test]
    fn every_item_round_trips() {
        for item in [
            Item::Attributes {
                member: NodeId(9),
                name: "n1".into(),
                client_urls: vec!["http://127.0.0.1:2379".into()],
            },
            Item::PeerUrls { member: NodeId(9), peer_urls: vec![] },
            Item::Change(ChangeOp::Add(Member { id: NodeId(3), ..Member::default() })),
            Item::Change(ChangeOp::Promote(NodeId(3))),
            Item::Kv(Command::LeaseRevoke { id: synod_base::LeaseId(4) }),
            Item::KvBy(Identity::Node, Command::LeaseRevoke { id: synod_base::LeaseId(4) }),
            Item::Auth(Identity::Nobody, AuthCommand::Disable),
        ] {
            assert_eq!(Item::from_bytes(item.to_bytes()), Ok(item));
        }
    }
}
