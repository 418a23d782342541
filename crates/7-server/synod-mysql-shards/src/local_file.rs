//! The exchange in which a server gets the file of `LOAD DATA LOCAL`.
//!
//! Nothing here opens a file. In the response to any other statement, a request for one is malformed.
//! So is a packet at which a client could see the end of a result before the router does, because the client
//! would take a following row that starts with NULL for such a request.

use synod_mysql_wire::{SqlError, code, status};

use crate::Connection;

/// The router opens no cursor on a shard, but a server leaves these set after a procedure's own cursor.
pub(crate) const CURSOR_FLAGS: u16 = status::CURSOR_EXISTS | status::LAST_ROW_SENT;

impl Connection {
    /// Reads the server's request for this file. False if it has answered with [`Self::last_ok`] instead.
    pub async fn read_file_request(&mut self, name: &[u8]) -> Result<bool, SqlError> {
        match self.read_packet().await? {
            [0xfb, requested @ ..] if requested == name => Ok(true),
            [0, ..] => self.end_result().map(|()| false),
            _ => {
                self.close();
                Err(SqlError::new(
                    code::MALFORMED_PACKET,
                    "the shard asked for a file that the statement does not name",
                ))
            }
        }
    }

    /// A column definition that can be passed on to a client.
    pub async fn read_definition(&mut self) -> Result<&[u8], SqlError> {
        // It starts with `def`, in the character set of results.
        let is_valid = matches!(self.read_packet().await?, [1..=12, ..]);
        self.payload_if(is_valid)
    }

    /// The EOF packet after which the rows follow. It lacks [`CURSOR_FLAGS`], which would end the result.
    pub async fn read_end_of_definitions(&mut self) -> Result<[u8; 5], SqlError> {
        let packet = <[u8; 5]>::try_from(self.read_packet().await?);
        let Ok([0xfe, first, second, low, high]) = packet else {
            self.close();
            return Err(SqlError::malformed());
        };
        let [low, high] = (u16::from_le_bytes([low, high]) & !CURSOR_FLAGS).to_le_bytes();
        Ok([0xfe, first, second, low, high])
    }

    /// The last payload, which starts like an EOF packet only if its first value has 16 MiB.
    pub(crate) fn row_payload(&mut self) -> Result<&[u8], SqlError> {
        let row = self.packets.payload();
        let is_valid = row.first() != Some(&0xfe) || row.len() > 1 << 24;
        self.payload_if(is_valid)
    }

    fn payload_if(&mut self, is_valid: bool) -> Result<&[u8], SqlError> {
        if !is_valid {
            self.close();
            return Err(SqlError::malformed());
        }
        Ok(self.packets.payload())
    }

    /// Sends a part of the file. An empty one ends it, and the response follows.
    pub async fn send_file_part(&mut self, part: &[u8]) -> Result<(), SqlError> {
        self.packets.write(part);
        self.flush().await
    }
}
