//! [`Epoch`]: which protocol a group runs, and the prefix that names it in every message.
//!
//! A group that has always run Raft has no prefix, so versions without Paxos understand its messages.

use bytes::Bytes;
use synod_base::{ConsensusProtocol, DecodeError, Decoder, Encoder, Wire, wire};

/// The period between two changes of a group's protocol. A later epoch compares greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Epoch {
    /// How many protocol changes precede it.
    pub number: u64,
    pub protocol: ConsensusProtocol,
}

wire!(struct Epoch { number, protocol });

impl Epoch {
    /// Whether the group has always run Raft, so that every version can take part.
    #[must_use]
    pub fn is_original(self) -> bool {
        self == Epoch::default()
    }

    /// Starts a message. `capacity` is the expected size of what follows the prefix.
    pub(crate) fn start_message(self, capacity: usize) -> Encoder {
        let mut out = Encoder::with_capacity(MAX_PREFIX_BYTES + capacity);
        if !self.is_original() {
            self.put(out.u8(PREFIX_TAG));
        }
        out
    }

    /// Splits a message into its epoch and the protocol's part, which is `None` for an epoch notice.
    pub(crate) fn split(body: Bytes) -> Result<(Epoch, Option<Bytes>), DecodeError> {
        if body.first() != Some(&PREFIX_TAG) {
            return Ok((Epoch::default(), Some(body)));
        }
        let mut input = Decoder::new(body);
        input.u8("epoch tag")?;
        let epoch = Epoch::take(&mut input)?;
        Ok((epoch, (input.remaining() > 0).then(|| input.rest())))
    }
}

/// The protocol and type tag of a message, without decoding it.
pub(crate) fn peek_tag(body: &[u8]) -> Option<(ConsensusProtocol, u8)> {
    let [PREFIX_TAG, rest @ ..] = body else {
        return Some((ConsensusProtocol::Raft, *body.first()?));
    };
    let varint_bytes = rest.iter().position(|byte| byte & 0x80 == 0)? + 1;
    let [protocol, tag, ..] = rest[varint_bytes..] else { return None };
    Some((*ConsensusProtocol::ALL.get(usize::from(protocol))?, tag))
}

/// No Raft message starts with this byte.
const PREFIX_TAG: u8 = 0x40;

const MAX_PREFIX_BYTES: usize = 12;
