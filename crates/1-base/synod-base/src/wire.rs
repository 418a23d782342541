//! [`Wire`]: composable binary encoding for messages and records.
//!
//! Numbers are varints, and a node ID is eight bytes. Strings and lists have a length prefix, and options a
//! flag. A struct is its fields, and a variant its tag and fields, in the order listed in
//! [`wire!`](crate::wire!). That list defines the format.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::{
    DecodeError, Decoder, Encoder, GroupId, HardState, LeaseId, LogIndex, LogStart, NodeId,
    ProposalId, Revision, Term,
};

/// A type with a single binary encoding, which is at least one byte long.
pub trait Wire: Sized {
    /// Appends the encoding to `out`.
    fn put(&self, out: &mut Encoder);

    /// Reads what [`Wire::put`] wrote.
    fn take(input: &mut Decoder) -> Result<Self, DecodeError>;

    /// Encodes the value into a new buffer.
    fn to_bytes(&self) -> Bytes {
        let mut out = Encoder::with_capacity(64);
        self.put(&mut out);
        out.into_bytes()
    }

    /// Decodes the output of [`Wire::to_bytes`]. Trailing bytes are an error.
    fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut input = Decoder::new(bytes);
        let value = Self::take(&mut input)?;
        input.finish()?;
        Ok(value)
    }
}

/// Implements [`Wire`]: `wire!(struct Point { x, y })`, `wire!(enum Shape { 0 => None, 1 => Dot(at) })`.
#[macro_export]
macro_rules! wire {
    (struct $name:ident { $($field:tt),* $(,)? }) => {
        impl $crate::Wire for $name {
            fn put(&self, out: &mut $crate::Encoder) {
                $($crate::Wire::put(&self.$field, out);)*
            }

            fn take(input: &mut $crate::Decoder) -> Result<Self, $crate::DecodeError> {
                Ok(Self { $($field: $crate::Wire::take(input)?),* })
            }
        }
    };
    (enum $name:ident {
        $($tag:literal => $variant:ident $({ $($field:ident),* })? $(($($item:ident),+))?),* $(,)?
    }) => {
        impl $crate::Wire for $name {
            fn put(&self, out: &mut $crate::Encoder) {
                match self {
                    $(Self::$variant $({ $($field),* })? $(($($item),+))? => {
                        out.u8($tag);
                        $($($crate::Wire::put($field, out);)*)?
                        $($($crate::Wire::put($item, out);)+)?
                    })*
                }
            }

            fn take(input: &mut $crate::Decoder) -> Result<Self, $crate::DecodeError> {
                let what = stringify!($name);
                match input.u8(what)? {
                    $($tag => {
                        $($(let $field = $crate::Wire::take(input)?;)*)?
                        $($(let $item = $crate::Wire::take(input)?;)+)?
                        Ok(Self::$variant $({ $($field),* })? $(($($item),+))?)
                    })*
                    tag => Err($crate::DecodeError::Invalid { what, value: u64::from(tag) }),
                }
            }
        }
    };
}

macro_rules! plain {
    ($name:ty, $put:expr, $take:expr) => {
        impl Wire for $name {
            #[inline]
            fn put(&self, out: &mut Encoder) {
                let put: for<'a> fn(&'a mut Encoder, &Self) -> &'a mut Encoder = $put;
                put(out, self);
            }

            #[inline]
            fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
                let take: fn(&mut Decoder) -> Result<Self, DecodeError> = $take;
                take(input)
            }
        }
    };
}

plain!(bool, |out, flag| out.bool(*flag), |input| input.bool("flag"));
plain!(u32, |out, number| out.var(u64::from(*number)), |input| input.var_u32("number"));
plain!(u64, |out, number| out.var(*number), |input| input.var("number"));
plain!(i16, |out, number| out.var_i64(i64::from(*number)), narrow);
plain!(i32, |out, number| out.var_i64(i64::from(*number)), narrow);
plain!(i64, |out, number| out.var_i64(*number), |input| input.var_i64("number"));
plain!(Bytes, |out, bytes| out.bytes(bytes), |input| input.bytes("bytes"));
plain!(String, |out, text| out.str(text), |input| input.str("text"));
plain!(Arc<str>, |out, text| out.str(text), |input| input.str("text").map(Arc::from));
plain!(NodeId, |out, node| out.u64(node.0), |input| input.u64("node").map(NodeId));

fn narrow<T: TryFrom<i64>>(input: &mut Decoder) -> Result<T, DecodeError> {
    let value = input.var_i64("number")?;
    T::try_from(value).map_err(|_| DecodeError::Invalid { what: "number", value: value as u64 })
}

wire!(struct GroupId { 0 });
wire!(struct Term { 0 });
wire!(struct Revision { 0 });
wire!(struct LeaseId { 0 });
wire!(struct LogIndex { 0 });
wire!(struct LogStart { index, term });
wire!(struct HardState { term, voted_for });
wire!(struct ProposalId { node, start_number, counter });

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut Encoder) {
        out.var(self.len() as u64);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let count = input.count("list")?;
        // The count is untrusted, so limit the preallocation.
        let mut all = Vec::with_capacity(count.min(16));
        for _ in 0..count {
            all.push(T::take(input)?);
        }
        Ok(all)
    }
}

impl<T: Wire + Ord> Wire for BTreeSet<T> {
    fn put(&self, out: &mut Encoder) {
        out.var(self.len() as u64);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        (0..input.count("set")?).map(|_| T::take(input)).collect()
    }
}

impl<K: Wire + Ord, V: Wire> Wire for BTreeMap<K, V> {
    fn put(&self, out: &mut Encoder) {
        out.var(self.len() as u64);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        (0..input.count("map")?).map(|_| <(K, V)>::take(input)).collect()
    }
}

impl<T: Wire> Wire for Box<T> {
    fn put(&self, out: &mut Encoder) {
        T::put(self, out);
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        T::take(input).map(Box::new)
    }
}

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut Encoder) {
        out.bool(self.is_some());
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        input.bool("option")?.then(|| T::take(input)).transpose()
    }
}

impl<T: Wire, E: Wire> Wire for Result<T, E> {
    fn put(&self, out: &mut Encoder) {
        match self {
            Ok(value) => value.put(out.bool(true)),
            Err(error) => error.put(out.bool(false)),
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        if input.bool("result")? { T::take(input).map(Ok) } else { E::take(input).map(Err) }
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn put(&self, out: &mut Encoder) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok((A::take(input)?, B::take(input)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(PartialEq, Debug)]
    enum Sample {
        Nothing,
        One(Option<u32>),
        Two { name: String, at: LogStart },
    }

    wire!(enum Sample { 0 => Nothing, 1 => One(number), 7 => Two { name, at } });

    #[test]
    fn values_have_these_bytes_and_no_part_of_them_is_a_value() {
        let at = LogStart { index: LogIndex(300), term: Term(2) };
        let all = vec![Sample::Nothing, Sample::One(Some(5)), Sample::Two { name: "a".into(), at }];
        let bytes = all.to_bytes();
        assert_eq!(bytes[..], [3, 0, 1, 1, 5, 7, 1, b'a', 0xac, 2, 2]);
        for cut in 0..bytes.len() {
            assert!(Vec::<Sample>::from_bytes(bytes.slice(..cut)).is_err());
        }
        assert_eq!(Vec::from_bytes(bytes), Ok(all));
        assert!(Sample::from_bytes(Bytes::from_static(&[2])).is_err());
    }
}
