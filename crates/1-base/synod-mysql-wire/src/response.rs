//! The packets that end a response.

use crate::{Reader, SqlError, put_integer};

/// Flags of [`OkPacket::status`].
pub mod status {
    /// A transaction is open.
    pub const IN_TRANSACTION: u16 = 1;
    /// `autocommit` is on.
    pub const AUTOCOMMIT: u16 = 2;
    /// Another result of the same request follows.
    pub const MORE_RESULTS: u16 = 8;
    /// The rows wait for `COM_STMT_FETCH`.
    pub const CURSOR_EXISTS: u16 = 0x40;
    /// The cursor has been read to its end, and is closed.
    pub const LAST_ROW_SENT: u16 = 0x80;
    /// The SQL mode of that name is on, so clients must escape strings differently.
    pub const NO_BACKSLASH_ESCAPES: u16 = 0x200;
}

/// An OK packet, or an EOF packet, which has only the status and the warnings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OkPacket {
    pub affected_rows: u64,
    pub insert_id: u64,
    pub status: u16,
    pub warnings: u16,
    /// Such as `Rows matched: 1  Changed: 1  Warnings: 0`.
    pub info: Vec<u8>,
}

/// Whether this is an EOF packet. A row starts with the same byte only if it is very long.
pub fn is_eof(payload: &[u8]) -> bool {
    payload.first() == Some(&0xfe) && payload.len() < 9
}

impl OkPacket {
    /// Reads an OK or EOF packet.
    pub fn decode(payload: &[u8]) -> Result<Self, SqlError> {
        let mut reader = Reader(payload);
        reader.take(1)?;
        if is_eof(payload) {
            let (warnings, status) = (reader.fixed(2)? as u16, reader.fixed(2)? as u16);
            return Ok(OkPacket { warnings, status, ..OkPacket::default() });
        }
        Ok(OkPacket {
            affected_rows: reader.integer()?,
            insert_id: reader.integer()?,
            status: reader.fixed(2)? as u16,
            warnings: reader.fixed(2)? as u16,
            info: if reader.0.is_empty() { Vec::new() } else { reader.bytes()?.to_vec() },
        })
    }

    /// The payload of an OK packet.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(32 + self.info.len());
        out.push(0);
        put_integer(&mut out, self.affected_rows);
        put_integer(&mut out, self.insert_id);
        out.extend(self.status.to_le_bytes());
        out.extend(self.warnings.to_le_bytes());
        if !self.info.is_empty() {
            crate::put_bytes(&mut out, &self.info);
        }
        out
    }

    /// The payload of an EOF packet.
    pub fn encode_eof(&self) -> [u8; 5] {
        let ([a, b], [c, d]) = (self.warnings.to_le_bytes(), self.status.to_le_bytes());
        [0xfe, a, b, c, d]
    }
}

/// The first packet of the response to `COM_STMT_PREPARE`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PrepareOk {
    pub statement_id: u32,
    pub column_count: u16,
    pub parameter_count: u16,
}

impl PrepareOk {
    /// Reads the packet.
    pub fn decode(payload: &[u8]) -> Result<Self, SqlError> {
        let mut reader = Reader(payload);
        reader.take(1)?;
        Ok(PrepareOk {
            statement_id: reader.fixed(4)? as u32,
            column_count: reader.fixed(2)? as u16,
            parameter_count: reader.fixed(2)? as u16,
        })
    }

    /// Its payload.
    pub fn encode(&self) -> Vec<u8> {
        let counts = [self.column_count.to_le_bytes(), self.parameter_count.to_le_bytes()];
        [&[0][..], &self.statement_id.to_le_bytes(), counts.as_flattened(), &[0; 3]].concat()
    }
}
