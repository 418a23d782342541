//! The encoding of Kafka's messages, and the macro that declares them.
//!
//! A *flexible* version has varint lengths, and tagged fields after each struct. Tagged fields are skipped
//! when read, and written only for the features in ApiVersions.

use std::ops::RangeBounds;

use bytes::{Buf, Bytes};
use synod_base::{DecodeError, Decoder, Encoder};
use thiserror::Error;

/// Declares structs. A field may name the versions that have it, and a default: `id: i32, [5..] = -1;`.
///
/// A field named `_` exists only on the wire, because released structs cannot grow. It is skipped when read,
/// and its function gives the value to write: `_: bool, [..=0] = |config| config.source == 5;`.
macro_rules! messages {
    ($($(#[$doc:meta])* $name:ident {
        $($(#[$field_doc:meta])*
        $field:ident: $type:ty $(, [$versions:expr])? $(= $default:expr)?;
        $(_: $extra:ty, [$extra_versions:expr] = $extra_value:expr;)*)*
    })*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, Debug)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                $name { $($field: or_else!($($default)?, Default::default()),)* }
            }
        }

        impl $crate::Field for $name {
            fn read(input: &mut $crate::Reader) -> Result<Self, $crate::MalformedMessage> {
                let mut message = Self::default();
                $(if input.has(or_else!($($versions)?, ..)) {
                    message.$field = $crate::Field::read(input)?;
                }
                $(if input.is_version_in($extra_versions) {
                    <$extra as $crate::Field>::read(input)?;
                })*)*
                input.skip_tagged_fields()?;
                Ok(message)
            }

            fn write(&self, out: &mut $crate::Writer) {
                $(if out.has(or_else!($($versions)?, ..)) {
                    self.$field.write(out);
                }
                $(if out.is_version_in($extra_versions) {
                    let value: fn(&Self) -> $extra = $extra_value;
                    value(self).write(out);
                })*)*
                out.end_struct();
            }
        }

        /// For calls between nodes: all fields, of any version.
        impl synod_base::Wire for $name {
            #[inline]
            fn put(&self, out: &mut synod_base::Encoder) {
                $crate::codec::put_all_fields(self, out);
            }

            #[inline]
            fn take(input: &mut synod_base::Decoder) -> Result<Self, synod_base::DecodeError> {
                $crate::codec::take_all_fields(input)
            }
        }
    )*};
}

macro_rules! or_else {
    (, $otherwise:expr) => {
        $otherwise
    };
    ($value:expr, $otherwise:expr) => {
        $value
    };
}

/// A message, or a part of one.
pub trait Field: Sized {
    /// Decodes it in the reader's version.
    fn read(input: &mut Reader) -> Result<Self, MalformedMessage>;

    /// Encodes it in the writer's version.
    fn write(&self, out: &mut Writer);
}

/// Why a message cannot be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("malformed message: {0}")]
pub struct MalformedMessage(pub &'static str);

const TRUNCATED: MalformedMessage = MalformedMessage("it ends too early");

/// Decodes one message. Byte fields share the input's buffer.
pub struct Reader {
    pub(crate) input: Bytes,
    version: i16,
    pub(crate) is_flexible: bool,
    pub(crate) has_topic_ids: bool,
    elements_left: usize,
    /// The input ends inside the last byte field, which is then read as empty.
    pub(crate) is_cut_short: bool,
}

impl Reader {
    /// Reads this version.
    #[must_use]
    pub fn new(input: Bytes, version: i16, is_flexible: bool) -> Self {
        Reader {
            input,
            version,
            is_flexible,
            has_topic_ids: false,
            elements_left: MAX_ELEMENTS,
            is_cut_short: false,
        }
    }

    pub(crate) fn has(&self, versions: impl RangeBounds<i16>) -> bool {
        self.version == ALL_FIELDS || versions.contains(&self.version)
    }

    pub(crate) fn is_version_in(&self, versions: impl RangeBounds<i16>) -> bool {
        self.version != ALL_FIELDS && versions.contains(&self.version)
    }

    pub(crate) fn skip_tagged_fields(&mut self) -> Result<(), MalformedMessage> {
        self.tagged_fields(&mut |_, _| Ok(()))
    }

    pub(crate) fn tagged_fields(
        &mut self,
        visit: &mut dyn FnMut(usize, &mut Reader) -> Result<(), MalformedMessage>,
    ) -> Result<(), MalformedMessage> {
        let count = if self.is_flexible { self.varint()? } else { 0 };
        self.count_elements(count)?;
        for _ in 0..count {
            let (tag, length) = (self.varint()?, self.varint()?);
            visit(tag, &mut Reader::new(self.bytes(length)?, self.version, true))?;
        }
        Ok(())
    }

    fn count_elements(&mut self, count: usize) -> Result<(), MalformedMessage> {
        let left = self.elements_left.checked_sub(count);
        self.elements_left = left.ok_or(MalformedMessage("it has too many elements"))?;
        Ok(())
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], MalformedMessage> {
        let bytes = *self.input.first_chunk().ok_or(TRUNCATED)?;
        self.input.advance(N);
        Ok(bytes)
    }

    fn bytes(&mut self, length: usize) -> Result<Bytes, MalformedMessage> {
        (length <= self.input.len()).then(|| self.input.split_to(length)).ok_or(TRUNCATED)
    }

    fn varint(&mut self) -> Result<usize, MalformedMessage> {
        let mut value = 0;
        for shift in (0..32).step_by(7) {
            let [byte] = self.array()?;
            value |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(MalformedMessage("a length is too large"))
    }

    /// `T` is its type in versions that are not flexible. `None` is null.
    fn length<T: Field + TryInto<usize>>(&mut self) -> Result<Option<usize>, MalformedMessage> {
        match self.is_flexible {
            true => Ok(self.varint()?.checked_sub(1)),
            false => Ok(T::read(self)?.try_into().ok()),
        }
    }
}

/// Encodes one message. Large byte fields are not copied.
pub struct Writer {
    chunks: Vec<Bytes>,
    buffer: Encoder,
    version: i16,
    pub(crate) is_flexible: bool,
    pub(crate) has_topic_ids: bool,
}

impl Writer {
    /// Writes this version.
    #[must_use]
    pub fn new(version: i16, is_flexible: bool) -> Self {
        let buffer = Encoder::with_capacity(128);
        Writer { chunks: Vec::new(), buffer, version, is_flexible, has_topic_ids: false }
    }

    /// The parts of the encoding, in order.
    #[must_use]
    pub fn into_chunks(mut self) -> Vec<Bytes> {
        self.chunks.push(self.buffer.into_bytes());
        self.chunks
    }

    /// The encoding in one buffer.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.into_chunks().concat().into()
    }

    pub(crate) fn has(&self, versions: impl RangeBounds<i16>) -> bool {
        self.version == ALL_FIELDS || versions.contains(&self.version)
    }

    pub(crate) fn is_version_in(&self, versions: impl RangeBounds<i16>) -> bool {
        self.version != ALL_FIELDS && versions.contains(&self.version)
    }

    pub(crate) fn end_struct(&mut self) {
        if self.is_flexible {
            self.buffer.u8(0);
        }
    }

    /// Ends a struct with fields whose tags count from 0.
    pub(crate) fn tagged_fields(&mut self, fields: &[&dyn Fn(&mut Writer)]) {
        if self.is_flexible {
            self.buffer.var(fields.len() as u64);
            for (tag, write) in (0..).zip(fields) {
                let mut field = Writer::new(self.version, true);
                write(&mut field);
                self.buffer.var(tag).bytes(&field.into_bytes());
            }
        }
    }

    fn length<T: Field + Into<i64>>(&mut self, length: T) {
        if self.is_flexible {
            self.buffer.var((length.into() + 1) as u64);
        } else {
            length.write(self);
        }
    }
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Field for $type {
            fn read(input: &mut Reader) -> Result<Self, MalformedMessage> {
                input.array().map(Self::from_be_bytes)
            }

            fn write(&self, out: &mut Writer) {
                out.buffer.raw(&self.to_be_bytes());
            }
        }
    )*};
}

integers!(i8, i16, i32, i64, u128);

impl Field for bool {
    fn read(input: &mut Reader) -> Result<Self, MalformedMessage> {
        Ok(i8::read(input)? != 0)
    }

    fn write(&self, out: &mut Writer) {
        i8::from(*self).write(out);
    }
}

impl Field for Option<String> {
    fn read(input: &mut Reader) -> Result<Self, MalformedMessage> {
        let Some(length) = input.length::<i16>()? else { return Ok(None) };
        if length > MAX_STRING_BYTES {
            return Err(MalformedMessage("a string is too long"));
        }
        Ok(Some(String::from_utf8_lossy(&input.bytes(length)?).into_owned()))
    }

    fn write(&self, out: &mut Writer) {
        match self {
            Some(text) => text.write(out),
            None => out.length(-1i16),
        }
    }
}

impl Field for String {
    fn read(input: &mut Reader) -> Result<Self, MalformedMessage> {
        Option::<Self>::read(input).map(Option::unwrap_or_default)
    }

    /// An error message that quotes a long name is truncated.
    fn write(&self, out: &mut Writer) {
        let length = self.floor_char_boundary(MAX_STRING_BYTES);
        out.length(length as i16);
        out.buffer.raw(&self.as_bytes()[..length]);
    }
}

/// Null is read as empty.
impl Field for Bytes {
    fn read(input: &mut Reader) -> Result<Self, MalformedMessage> {
        let length = input.length::<i32>()?;
        if input.is_cut_short && length > Some(input.input.len()) {
            // The tagged fields of the enclosing structs.
            input.input = Bytes::from_static(&[0; 3]);
            return Ok(Bytes::new());
        }
        input.bytes(length.unwrap_or(0))
    }

    fn write(&self, out: &mut Writer) {
        out.length(self.len() as i32);
        if self.len() < MIN_SHARED_BYTES {
            out.buffer.raw(self);
        } else {
            let before = std::mem::take(&mut out.buffer).into_bytes();
            out.chunks.extend([before, self.clone()]);
        }
    }
}

impl<T: Field> Field for Option<Vec<T>> {
    fn read(input: &mut Reader) -> Result<Self, MalformedMessage> {
        let Some(count) = input.length::<i32>()? else { return Ok(None) };
        input.count_elements(count)?;
        let mut elements = Vec::new();
        for _ in 0..count {
            elements.push(T::read(input)?);
        }
        Ok(Some(elements))
    }

    fn write(&self, out: &mut Writer) {
        match self {
            Some(elements) => elements.write(out),
            None => out.length(-1i32),
        }
    }
}

impl<T: Field> Field for Vec<T> {
    fn read(input: &mut Reader) -> Result<Self, MalformedMessage> {
        Option::<Self>::read(input).map(Option::unwrap_or_default)
    }

    fn write(&self, out: &mut Writer) {
        out.length(self.len() as i32);
        self.iter().for_each(|element| element.write(out));
    }
}

pub(crate) fn put_all_fields(message: &impl Field, out: &mut Encoder) {
    let mut writer = Writer::new(ALL_FIELDS, true);
    message.write(&mut writer);
    out.bytes(&writer.into_bytes());
}

pub(crate) fn take_all_fields<T: Field>(input: &mut Decoder) -> Result<T, DecodeError> {
    let what = "Kafka message";
    T::read(&mut Reader::new(input.bytes(what)?, ALL_FIELDS, true))
        .map_err(|_| DecodeError::Invalid { what, value: 0 })
}

/// In place of a version.
const ALL_FIELDS: i16 = i16::MIN;

/// In all arrays of one message. The metadata of the most partitions with seven replicas has fewer.
const MAX_ELEMENTS: usize = 400_000;
const MAX_STRING_BYTES: usize = i16::MAX as usize;
const MIN_SHARED_BYTES: usize = 4096;
