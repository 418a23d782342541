//! Read-only cursors. As on a server, the result is stored when the statement runs, and fetched in parts.
//! So a cursor holds no connection to a shard.

use std::hash::{DefaultHasher, Hasher};
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};

use synod_mysql_wire::{OkPacket, SqlError, code, status};
use tempfile::SpooledTempFile;

use crate::client::{Client, Outcome};

/// Takes a result in place of the client.
pub(crate) struct CursorWriter {
    /// The column count, the definitions and their EOF packet.
    pub head: Vec<Vec<u8>>,
    rows: BufWriter<SpooledTempFile>,
    free_bytes: u64,
}

pub(crate) struct Cursor {
    rows: BufReader<SpooledTempFile>,
    remaining_rows: u64,
}

impl CursorWriter {
    pub fn new() -> Self {
        Self::with_limit(u64::MAX)
    }

    /// Beyond the limit, a row fails with [`FULL`].
    pub fn with_limit(free_bytes: u64) -> Self {
        CursorWriter {
            head: Vec::new(),
            free_bytes,
            rows: BufWriter::new(SpooledTempFile::new(MEMORY_BYTES)),
        }
    }

    pub fn write_row(&mut self, payload: &[u8]) -> Result<(), SqlError> {
        let free_bytes = self.free_bytes.checked_sub(payload.len() as u64 + ROW_BYTES);
        self.free_bytes =
            free_bytes.ok_or_else(|| SqlError::new(FULL, "the result is too large"))?;
        self.rows.write_all(&payload.len().to_le_bytes()).map_err(failed)?;
        self.rows.write_all(payload).map_err(failed)
    }

    pub fn flush(&mut self) -> Result<(), SqlError> {
        self.rows.flush().map_err(failed)
    }

    /// Sends the columns of a result set, so that `outcome` becomes their EOF packet.
    pub fn open(
        mut self,
        client: &mut Client,
        outcome: &mut Outcome,
    ) -> Result<Option<Cursor>, SqlError> {
        let Some(row_count) = outcome.rows else { return Ok(None) };
        let head = std::mem::take(&mut self.head);
        let cursor = self.finish(row_count)?;
        write_columns(head, client);
        outcome.ok.status |= status::CURSOR_EXISTS;
        Ok(Some(cursor))
    }

    pub fn finish(self, row_count: u64) -> Result<Cursor, SqlError> {
        let mut file = self.rows.into_inner().map_err(|error| failed(error.into_error()))?;
        file.rewind().map_err(failed)?;
        Ok(Cursor { rows: BufReader::new(file), remaining_rows: row_count })
    }

    /// Sends the result that it has held back, except for its last packet.
    pub async fn pass_on(self, client: &mut Client, row_count: u64) -> Result<(), SqlError> {
        self.head.iter().for_each(|payload| client.write_head_packet(payload));
        self.finish(row_count)?.fetch(client, row_count).await.map(drop)
    }

    /// Servers send the columns before an interruption. Without them, Connector/J does not report a timeout.
    pub fn abandon(self, client: &mut Client, error: &SqlError) {
        if error.code == QUERY_INTERRUPTED {
            write_columns(self.head, client);
        }
    }
}

fn write_columns(mut head: Vec<Vec<u8>>, client: &mut Client) {
    head.pop();
    head.iter().for_each(|payload| client.packets.write(payload));
}

impl Cursor {
    /// False after the last row.
    pub fn read_row(&mut self, payload: &mut Vec<u8>) -> Result<bool, SqlError> {
        if self.remaining_rows == 0 {
            return Ok(false);
        }
        let mut size = [0; _];
        self.rows.read_exact(&mut size).map_err(failed)?;
        payload.resize(usize::from_le_bytes(size), 0);
        self.rows.read_exact(payload).map_err(failed)?;
        self.remaining_rows -= 1;
        Ok(true)
    }

    /// A hash of all rows, whatever their order. None may have been read.
    pub fn digest(&mut self) -> Result<u64, SqlError> {
        let (row_count, mut row, mut sum) = (self.remaining_rows, Vec::new(), 0u64);
        while self.read_row(&mut row)? {
            let mut hasher = DefaultHasher::new();
            hasher.write(&row);
            sum = sum.wrapping_add(hasher.finish());
        }
        self.remaining_rows = row_count;
        self.rows.rewind().map(|()| sum).map_err(failed)
    }

    pub async fn fetch(&mut self, client: &mut Client, max_rows: u64) -> Result<Outcome, SqlError> {
        let (mut count, mut row) = (0, Vec::new());
        while count < max_rows && self.read_row(&mut row)? {
            client.write_row(&row).await?;
            count += 1;
        }
        // A server notices the end only when a fetch comes up short, and clients rely on that.
        let status = if count < max_rows { status::LAST_ROW_SENT } else { status::CURSOR_EXISTS };
        Ok(Outcome { ok: OkPacket { status, ..OkPacket::default() }, rows: Some(count) })
    }
}

fn failed(cause: io::Error) -> SqlError {
    let message = format!(
        "cannot keep the statement's rows in the node's temporary directory {}: {cause}; free space \
         there, or set TMPDIR",
        std::env::temp_dir().display()
    );
    SqlError::new(code::UNKNOWN, message)
}

pub(crate) const QUERY_INTERRUPTED: u16 = 1317;
/// No server uses this code.
pub(crate) const FULL: u16 = 999;
/// What a row counts for beyond its values, about as in InnoDB.
pub(crate) const ROW_BYTES: u64 = 32;
/// A larger result goes to a temporary file.
const MEMORY_BYTES: usize = 64 * 1024;
