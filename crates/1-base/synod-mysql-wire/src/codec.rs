//! The protocol's integers and strings.

use crate::SqlError;

/// The unread part of a payload.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    /// The next `count` bytes.
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], SqlError> {
        self.0.split_off(..count).ok_or_else(SqlError::malformed)
    }

    /// A little-endian integer of at most eight bytes.
    pub fn fixed(&mut self, size: usize) -> Result<u64, SqlError> {
        Ok(self.take(size)?.iter().rev().fold(0, |value, byte| value << 8 | u64::from(*byte)))
    }

    /// A length-encoded integer.
    pub fn integer(&mut self) -> Result<u64, SqlError> {
        match self.fixed(1)? {
            0xfc => self.fixed(2),
            0xfd => self.fixed(3),
            0xfe => self.fixed(8),
            0xfb | 0xff => Err(SqlError::malformed()),
            small => Ok(small),
        }
    }

    /// A length-encoded string.
    pub fn bytes(&mut self) -> Result<&'a [u8], SqlError> {
        let size = self.integer()?;
        self.take(size.try_into().map_err(|_| SqlError::malformed())?)
    }

    /// A string that ends with a zero byte or with the payload.
    pub fn terminated(&mut self) -> &'a [u8] {
        let mut parts = self.0.splitn(2, |byte| *byte == 0);
        let text = parts.next().unwrap_or_default();
        self.0 = parts.next().unwrap_or_default();
        text
    }
}

/// Appends a length-encoded integer.
pub fn put_integer(out: &mut Vec<u8>, value: u64) {
    let (prefix, size) = match value {
        0..0xfb => return out.push(value as u8),
        0xfb..0x1_0000 => (0xfc, 2),
        0x1_0000..0x100_0000 => (0xfd, 3),
        _ => (0xfe, 8),
    };
    out.push(prefix);
    out.extend_from_slice(&value.to_le_bytes()[..size]);
}

/// Appends a length-encoded string.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_integer(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
