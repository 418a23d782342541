//! One connection to a server: requests, and responses row by row.
//!
//! It counts unanswered requests, so that a connection whose reader was cancelled is never used again.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_mysql_wire::{
    Column, Format, Greeting, OkPacket, Reader, SqlError, code, command, is_eof, status,
};
use tokio::time::timeout;

use crate::admission::Socket;
use crate::login::log_in;
use crate::prepared::StatementCache;
use crate::{Packets, ShardUrl, Variables};

/// A logged-in connection. Its character set starts as utf8mb4.
#[derive(Debug)]
pub struct Connection {
    pub(crate) packets: Packets,
    greeting: Greeting,
    /// Set once a shard has admitted the connection.
    pub(crate) socket: Option<Arc<Socket>>,
    /// The server, as errors name it.
    name: String,
    pub(crate) unanswered: usize,
    is_broken: bool,
    last_ok: OkPacket,
    pub(crate) variables: Arc<Variables>,
    /// `LAST_INSERT_ID()` may be other than 0.
    pub(crate) has_insert_id: bool,
    /// Only a reset makes it fit for another session.
    pub(crate) has_private_state: bool,
    /// The server may have recorded statements for `SHOW PROFILES`. MariaDB keeps them over a reset.
    pub(crate) has_profiles: bool,
    pub(crate) statements: StatementCache,
    /// An error has arrived since this was last cleared. Unlike an OK, it says nothing about the transaction.
    pub has_failed: bool,
    /// The server knows [`SNAPSHOT_ISOLATION`](crate::SNAPSHOT_ISOLATION). Only the pools ask.
    pub has_snapshot_isolation: bool,
}

/// The start of a result.
#[derive(Debug)]
pub enum Head {
    Ok(OkPacket),
    /// Rows follow.
    Columns(Vec<Column>),
}

/// The values of a row in the text format; `None` is NULL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row(pub Vec<Option<Vec<u8>>>);

impl Row {
    /// `None` for NULL.
    pub fn bytes(&self, index: usize) -> Option<&[u8]> {
        self.0.get(index)?.as_deref()
    }

    /// Empty for NULL.
    pub fn text(&self, index: usize) -> String {
        String::from_utf8_lossy(self.bytes(index).unwrap_or_default()).into_owned()
    }

    /// `None` unless the value is a non-negative integer.
    pub fn number(&self, index: usize) -> Option<u64> {
        str::from_utf8(self.bytes(index)?).ok()?.parse().ok()
    }
}

impl Connection {
    /// Connects and logs in. Network failures have the code [`code::SHARD_UNAVAILABLE`].
    pub async fn open(url: &ShardUrl) -> Result<Self, SqlError> {
        Connection::open_with(url, url.address.clone(), 0).await
    }

    /// As [`Self::open`], with a `name` for errors and with further capability flags.
    pub async fn open_with(
        url: &ShardUrl,
        name: String,
        capabilities: u32,
    ) -> Result<Self, SqlError> {
        let login = timeout(CONNECT_TIMEOUT, Box::pin(log_in(url, capabilities))).await;
        let (packets, greeting) =
            login.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|error| match error
                .downcast::<SqlError>()
            {
                Ok(error) => SqlError { message: format!("{name}: {}", error.message), ..error },
                Err(error) => unavailable(&name, error),
            })?;
        Ok(Connection {
            packets,
            greeting,
            socket: None,
            name,
            unanswered: 0,
            is_broken: false,
            last_ok: OkPacket::default(),
            variables: Arc::default(),
            has_insert_id: false,
            has_private_state: false,
            has_profiles: false,
            has_failed: false,
            has_snapshot_isolation: false,
            statements: StatementCache::default(),
        })
    }

    /// The server's version, and its ID for this connection.
    pub fn greeting(&self) -> &Greeting {
        &self.greeting
    }

    /// The session variables that it has been given.
    pub fn variables(&self) -> &Variables {
        &self.variables
    }

    /// The OK or EOF packet that was read last.
    pub fn last_ok(&self) -> &OkPacket {
        &self.last_ok
    }

    /// Whether the server had an open transaction when it sent [`Self::last_ok`].
    pub fn is_in_transaction(&self) -> bool {
        self.last_ok.status & status::IN_TRANSACTION != 0
    }

    /// Whether all responses have been read, and the connection is open as far as is known.
    pub fn is_usable(&mut self) -> bool {
        self.is_broken = self.is_broken || (self.unanswered == 0 && !self.packets.is_silent());
        self.unanswered == 0 && !self.is_broken && self.closed_because().is_none()
    }

    /// Disconnects now, rather than when it is dropped.
    pub fn close(&mut self) {
        self.is_broken = true;
        self.packets.shut_down();
    }

    /// Discards the server's session: variables, temporary tables, named locks and prepared statements.
    pub(crate) async fn reset(&mut self, database: &str) -> Result<(), SqlError> {
        self.queue(&[command::RESET_CONNECTION]);
        // It restores `collation_database`, which the reset sets to the global value.
        self.send(command::INIT_DB, database.as_bytes()).await?;
        (self.variables, self.statements) = Default::default();
        (self.has_insert_id, self.has_private_state) = (false, false);
        self.read_ok().await?;
        self.read_ok().await.map(drop)
    }

    /// Runs a statement, and ignores its rows.
    pub async fn execute(&mut self, sql: impl AsRef<[u8]>) -> Result<OkPacket, SqlError> {
        self.send_query(sql).await?;
        self.read_ok().await
    }

    /// Runs a statement, and collects its rows.
    pub async fn query(&mut self, sql: impl AsRef<[u8]>) -> Result<Vec<Row>, SqlError> {
        Ok(self.query_with_columns(sql).await?.1)
    }

    /// As [`Self::query`], but fails if `information_schema` has left out an object that is locked or being
    /// changed. The servers only warn of that.
    pub async fn query_completely(&mut self, sql: impl AsRef<[u8]>) -> Result<Vec<Row>, SqlError> {
        const SKIPPED: [u16; 3] = [code::LOCK_WAIT_TIMEOUT, code::DEADLOCK, 1684];
        let rows = self.query(sql.as_ref()).await?;
        if self.last_ok.warnings > 0
            && String::from_utf8_lossy(sql.as_ref()).contains("FROM information_schema.")
        {
            for warning in self.query("SHOW WARNINGS").await? {
                if SKIPPED.iter().any(|code| warning.number(1) == Some((*code).into())) {
                    return Err(SqlError::new(code::LOCK_WAIT_TIMEOUT, warning.text(2)));
                }
            }
        }
        Ok(rows)
    }

    /// As [`Self::query`].
    pub async fn query_with_columns(
        &mut self,
        sql: impl AsRef<[u8]>,
    ) -> Result<(Vec<Column>, Vec<Row>), SqlError> {
        self.send_query(sql).await?;
        self.read_result(Format::Text).await
    }

    /// Runs a statement that must return a row.
    pub async fn query_row(&mut self, sql: impl AsRef<[u8]>) -> Result<Row, SqlError> {
        let row = self.query(sql).await?.pop();
        row.ok_or_else(|| SqlError::new(code::UNKNOWN, format!("{} returned no row", self.name)))
    }

    /// Sends a statement without waiting for its response.
    pub async fn send_query(&mut self, sql: impl AsRef<[u8]>) -> Result<(), SqlError> {
        self.send(command::QUERY, sql.as_ref()).await
    }

    /// Sends a command that has a response.
    pub async fn send(&mut self, command: u8, body: &[u8]) -> Result<(), SqlError> {
        self.queue(&[&[command], body].concat());
        self.flush().await
    }

    /// Adds a request that has a response. It is sent before the next one, in the same write.
    pub fn queue(&mut self, payload: &[u8]) {
        self.unanswered += 1;
        self.packets.sequence = 0;
        self.packets.write(payload);
    }

    pub(crate) async fn flush(&mut self) -> Result<(), SqlError> {
        if self.is_broken {
            return Err(self.fail("the connection was closed"));
        }
        self.packets.flush().await.map_err(|error| self.fail(error))
    }

    /// The next payload. An ERR packet ends its response, and is returned as the error.
    pub async fn read_packet(&mut self) -> Result<&[u8], SqlError> {
        match self.packets.read().await.map(SqlError::check) {
            Ok(Ok(())) => {
                if let Some(socket) = &self.socket {
                    socket.has_input.store(true, Relaxed);
                }
                Ok(self.packets.payload())
            }
            Ok(Err(error)) if DISCONNECTS.contains(&error.code) => Err(self.fail(error)),
            Ok(Err(error)) => {
                (self.unanswered, self.has_failed) = (self.unanswered.saturating_sub(1), true);
                Err(error)
            }
            Err(error) => Err(self.fail(error)),
        }
    }

    /// The number of columns of the next result. With 0, the result is [`Self::last_ok`]. Otherwise
    /// follow that many definitions, an EOF packet, and the rows.
    pub async fn read_column_count(&mut self) -> Result<u64, SqlError> {
        let count = Reader(self.read_packet().await?).integer()?;
        if count == 0 {
            self.end_result()?;
        }
        Ok(count)
    }

    /// Reads a result up to its rows.
    pub async fn read_head(&mut self) -> Result<Head, SqlError> {
        match self.read_column_count().await? {
            0 => Ok(Head::Ok(self.last_ok.clone())),
            count => self.read_columns(count).await.map(Head::Columns),
        }
    }

    pub(crate) async fn read_columns(&mut self, count: u64) -> Result<Vec<Column>, SqlError> {
        let mut columns = Vec::new();
        for _ in 0..count {
            columns.push(Column::decode(self.read_packet().await?)?);
        }
        if count > 0 && !is_eof(self.read_packet().await?) {
            return Err(self.fail(SqlError::malformed()));
        }
        Ok(columns)
    }

    /// The payload of the next row; `None` at the end of the result.
    pub async fn read_row(&mut self) -> Result<Option<&[u8]>, SqlError> {
        if is_eof(self.read_packet().await?) {
            return self.end_result().map(|()| None);
        }
        self.row_payload().map(Some)
    }

    /// Reads a whole result, whose values stay in `format`.
    pub async fn read_result(
        &mut self,
        format: Format,
    ) -> Result<(Vec<Column>, Vec<Row>), SqlError> {
        let Head::Columns(columns) = self.read_head().await? else { return Ok(Default::default()) };
        let mut rows = Vec::new();
        while let Some(row) = self.read_row().await? {
            let cells = format.split(&columns, row)?;
            rows.push(Row(cells.into_iter().map(|cell| cell.map(<[u8]>::to_vec)).collect()));
        }
        Ok((columns, rows))
    }

    /// Reads a whole response, and ignores its rows.
    pub async fn read_ok(&mut self) -> Result<OkPacket, SqlError> {
        loop {
            if let Head::Columns(_) = self.read_head().await? {
                while self.read_row().await?.is_some() {}
            }
            if self.last_ok.status & status::MORE_RESULTS == 0 {
                return Ok(self.last_ok.clone());
            }
        }
    }

    /// Reads what is left of the response to the one open request, if there is one.
    pub async fn skip_response(&mut self, has_read_head: bool) -> Result<(), SqlError> {
        match has_read_head {
            _ if self.unanswered == 0 || self.is_broken => {}
            true => while self.read_row().await?.is_some() {},
            false => drop(self.read_ok().await?),
        }
        Ok(())
    }

    pub(crate) fn end_result(&mut self) -> Result<(), SqlError> {
        self.last_ok = OkPacket::decode(self.packets.payload())?;
        self.last_ok.status &= !crate::local_file::CURSOR_FLAGS;
        if self.last_ok.status & status::MORE_RESULTS == 0 {
            self.unanswered = self.unanswered.saturating_sub(1);
        }
        Ok(())
    }

    fn fail(&mut self, cause: impl Display) -> SqlError {
        self.is_broken = true;
        match self.closed_because() {
            Some(reason) => unavailable(&self.name, reason),
            None => unavailable(&self.name, cause),
        }
    }

    fn closed_because(&self) -> Option<&String> {
        self.socket.as_ref()?.closed_because.get()
    }
}

impl Drop for Connection {
    /// Without `COM_QUIT`, the server logs an aborted connection.
    fn drop(&mut self) {
        if self.is_usable() {
            self.queue(&[command::QUIT]);
            self.packets.try_flush();
        }
    }
}

pub(crate) fn unavailable(name: &str, cause: impl Display) -> SqlError {
    SqlError::new(code::SHARD_UNAVAILABLE, format!("{name} is unavailable: {cause}"))
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The server closes the connection after these errors: shutdown, packet too large, killed, idle too long.
const DISCONNECTS: [u16; 4] = [1053, code::PACKET_TOO_LARGE, 1927, 4031];
