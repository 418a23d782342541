//! [`Input`] reads RDB's numbers and strings, and charges them to a [`Budget`].

use std::io::Read;

use bytes::Bytes;
use crc::{Digest, Table};

use crate::error::{RdbError, Result, ensure};
use crate::format::CHECKSUM;
use crate::lzf;

/// What an element costs beside its bytes.
const ELEMENT_BYTES: u64 = 32;

/// A declared length reserves at most this much. The buffer then grows as bytes arrive.
const MAX_PREALLOCATED_BYTES: u64 = 64 * 1024;

/// The decoded bytes so far, and their limit.
pub struct Budget {
    pub spent: u64,
    limit: u64,
}

impl Budget {
    /// One more element of this length.
    pub fn charge(&mut self, length: u64) -> Result<()> {
        self.spent = self.spent.saturating_add(length).saturating_add(ELEMENT_BYTES);
        if self.spent > self.limit { Err(RdbError::TooLarge) } else { Ok(()) }
    }

    /// Shared bytes are charged each time too: whoever stores them makes copies.
    pub fn admit(&mut self, element: Bytes) -> Result<Bytes> {
        self.charge(element.len() as u64).map(|()| element)
    }
}

pub struct Input<R> {
    pub source: R,
    pub budget: Budget,
    /// Whether to repair the inconsistencies that Redis overlooks when it loads a file.
    pub is_lenient: bool,
    /// The first defect of the current value. Reading goes on, so that the next key can be found.
    defect: Option<&'static str>,
    digest: Digest<'static, u64, Table<16>>,
}

impl<R: Read> Input<R> {
    pub fn new(source: R, limit: u64) -> Self {
        let budget = Budget { spent: 0, limit };
        Input { source, budget, is_lenient: false, defect: None, digest: CHECKSUM.digest() }
    }

    /// Postpones a `Corrupt` error until [`Input::take_defect`]. Only for an error that leaves the
    /// position in the input intact.
    pub fn defer<T: Default>(&mut self, result: Result<T>) -> Result<T> {
        let Err(RdbError::Corrupt(why)) = result else { return result };
        self.defect.get_or_insert(why);
        Ok(T::default())
    }

    /// Fails with the first error that was deferred since the last call.
    pub fn take_defect(&mut self) -> Result<()> {
        self.defect.take().map_or(Ok(()), |why| Err(RdbError::Corrupt(why)))
    }

    /// The checksum of all bytes read so far.
    pub fn checksum(&self) -> u64 {
        self.digest.clone().finalize()
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.source.read_exact(&mut bytes)?;
        self.digest.update(&bytes);
        Ok(bytes)
    }

    pub fn byte(&mut self) -> Result<u8> {
        self.array().map(|[byte]| byte)
    }

    /// Unix milliseconds; `None` for the negative ones that mean "never".
    pub fn time(&mut self) -> Result<Option<u64>> {
        Ok(u64::try_from(i64::from_le_bytes(self.array()?)).ok())
    }

    pub fn number(&mut self) -> Result<u64> {
        let first = self.byte()?;
        self.number_from(first)
    }

    pub fn skip_numbers(&mut self, count: usize) -> Result<()> {
        (0..count).try_for_each(|_| self.number().map(drop))
    }

    fn number_from(&mut self, first: u8) -> Result<u64> {
        Ok(match first {
            0x00..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3f, self.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            _ => return Err(RdbError::Corrupt("a length has an unknown encoding")),
        })
    }

    pub fn string(&mut self) -> Result<Bytes> {
        let number = match self.byte()? {
            0xc0 => i8::from_le_bytes(self.array()?).into(),
            0xc1 => i16::from_le_bytes(self.array()?).into(),
            0xc2 => i32::from_le_bytes(self.array()?),
            0xc3 => {
                let (packed, length) = (self.number()?, self.number()?);
                ensure(packed / 2 <= length, "a compressed string is too long")?;
                self.budget.charge(length)?;
                let length = usize::try_from(length).map_err(|_| RdbError::TooLarge)?;
                let bytes = lzf::decompress(&self.bytes(packed)?, length).map(Bytes::from);
                let damaged = RdbError::Corrupt("a compressed string cannot be decompressed");
                return self.defer(bytes.ok_or(damaged));
            }
            first => {
                let length = self.number_from(first)?;
                self.budget.charge(length)?;
                return self.bytes(length).map(Bytes::from);
            }
        };
        self.budget.admit(number.to_string().into())
    }

    pub fn bytes(&mut self, length: u64) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(length.min(MAX_PREALLOCATED_BYTES) as usize);
        if self.source.by_ref().take(length).read_to_end(&mut bytes)? as u64 != length {
            return Err(RdbError::Truncated);
        }
        self.digest.update(&bytes);
        Ok(bytes)
    }
}
