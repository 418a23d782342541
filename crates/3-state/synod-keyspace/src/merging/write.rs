//! [`Write`]: what a command did to a merging key.

use bytes::Bytes;
use synod_base::{DecodeError, Decoder, Encoder, Wire, wire};

use crate::kind::Kind;

/// Unlike the key's new contents, it tells an increment from an assignment.
#[derive(Clone, Debug)]
pub(crate) enum Write {
    Delete,
    /// A borrowed key expired in the partition that runs the command.
    Expired,
    /// In Unix milliseconds.
    Deadline(Option<u64>),
    Set {
        value: Bytes,
        deadline: Option<u64>,
    },
    Increment(Amount),
    /// The value of a score is its eight bytes, little-endian.
    SetMember {
        member: Member,
        value: Bytes,
    },
    IncrementMember {
        member: Member,
        amount: Amount,
    },
    DeleteMember(Member),
}

/// A byte for the type, and the name of a field or member. Types sort in their order of precedence.
#[derive(Clone, Debug)]
pub(crate) struct Member(pub Bytes);

/// A decimal in the units of `number::fixed`, or the bits of a score.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Amount(pub i128);

const KINDS: [Kind; 3] = [Kind::Hash, Kind::Set, Kind::SortedSet];

impl Member {
    pub const MAX_NAME_BYTES: usize = 1024 * 1024;

    pub fn new(kind: Kind, name: &[u8]) -> Member {
        let index = KINDS.iter().position(|own| *own == kind).expect("the type has members");
        Member([&[index as u8 + 1], name].concat().into())
    }

    pub fn parse(bytes: Bytes) -> Option<Member> {
        let has_kind = (1..=KINDS.len()).contains(&usize::from(*bytes.first()?));
        (has_kind && bytes.len() <= 1 + Self::MAX_NAME_BYTES).then_some(Member(bytes))
    }

    pub fn kind(&self) -> Kind {
        KINDS[usize::from(self.0[0]) - 1]
    }

    pub fn name(&self) -> &[u8] {
        &self.0[1..]
    }
}

impl Amount {
    pub const ZERO: Amount = Amount(0);

    pub fn of_int(number: i64) -> Amount {
        Amount(i128::from(number) * synod_resp::number::FIXED_ONE)
    }

    pub fn of_score(score: f64) -> Amount {
        Amount(score.to_bits().into())
    }

    pub fn of_score_bytes(bytes: &[u8]) -> Amount {
        Amount(bytes.try_into().map_or(0, u64::from_le_bytes).into())
    }

    /// The sum of a share that has only this assignment.
    pub fn of_assignment(value: &[u8], kind: Kind) -> Amount {
        if kind == Kind::SortedSet { Amount::of_score_bytes(value) } else { Amount::ZERO }
    }

    pub fn score(self) -> f64 {
        f64::from_bits(self.0 as u64)
    }

    /// Decimals wrap, because only differences between sums are read.
    pub fn plus(self, more: Amount, kind: Kind) -> Amount {
        match kind {
            Kind::SortedSet => Amount::of_score(self.score() + more.score()),
            _ => Amount(self.0.wrapping_add(more.0)),
        }
    }

    /// The low and the high half of its zigzag encoding.
    pub(super) fn halves(self) -> (u64, u64) {
        let zigzag = (self.0 << 1) ^ (self.0 >> 127);
        (zigzag as u64, (zigzag >> 64) as u64)
    }

    pub(super) fn from_halves((low, high): (u64, u64)) -> Amount {
        let zigzag = u128::from(high) << 64 | u128::from(low);
        Amount((zigzag >> 1) as i128 ^ -i128::from(low & 1))
    }
}

wire!(enum Write {
    0 => Delete, 1 => Expired, 2 => Deadline(at), 3 => Set { value, deadline },
    4 => Increment(amount), 5 => SetMember { member, value },
    6 => IncrementMember { member, amount }, 7 => DeleteMember(member),
});
wire!(struct Member { 0 });

impl Wire for Amount {
    fn put(&self, out: &mut Encoder) {
        self.halves().put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        Wire::take(input).map(Amount::from_halves)
    }
}
