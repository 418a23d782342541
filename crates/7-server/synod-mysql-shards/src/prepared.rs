//! The statements that are prepared on a connection. Sessions share them by their text.

use std::collections::HashMap;

use synod_mysql_wire::{Column, Execute, Parameter, PrepareOk, SqlError, command};

use crate::Connection;

/// The response to `COM_STMT_PREPARE`.
#[derive(Debug, Default)]
pub struct Prepared {
    pub statement_id: u32,
    pub parameters: Vec<Column>,
    pub columns: Vec<Column>,
}

#[derive(Debug, Default)]
pub(crate) struct StatementCache {
    entries: HashMap<Vec<u8>, Entry>,
    uses: u64,
}

#[derive(Debug)]
struct Entry {
    statement_id: u32,
    last_use: u64,
}

impl Connection {
    /// Prepares a statement, even if it is cached, because its columns may have changed.
    pub async fn prepare(&mut self, sql: &[u8]) -> Result<Prepared, SqlError> {
        let entries = &self.statements.entries;
        let is_too_large = entries.keys().map(Vec::len).sum::<usize>() > MAX_CACHED_BYTES;
        let oldest = entries.values().map(|entry| entry.last_use).min();
        let evicted = oldest.filter(|_| entries.len() >= MAX_CACHED_STATEMENTS);
        self.close_statements(|text, used| is_too_large || text == sql || Some(used) == evicted);

        self.send(command::STMT_PREPARE, sql).await?;
        let PrepareOk { statement_id, column_count, parameter_count } =
            PrepareOk::decode(self.read_packet().await?)?;
        let parameters = self.read_columns(parameter_count.into()).await?;
        let columns = self.read_columns(column_count.into()).await?;
        self.unanswered -= 1;
        self.statements.uses += 1;
        let entry = Entry { statement_id, last_use: self.statements.uses };
        self.statements.entries.insert(sql.to_vec(), entry);
        Ok(Prepared { statement_id, parameters, columns })
    }

    /// Prepares a statement if necessary, and starts it. Its rows are in the binary format.
    pub async fn send_execute(
        &mut self,
        sql: &[u8],
        parameters: &[Parameter<'_>],
    ) -> Result<(), SqlError> {
        self.statements.uses += 1;
        let statement_id = match self.statements.entries.get_mut(sql) {
            Some(entry) => {
                entry.last_use = self.statements.uses;
                entry.statement_id
            }
            None => Box::pin(self.prepare(sql)).await?.statement_id,
        };
        self.queue(&Execute::encode(statement_id, parameters));
        self.flush().await
    }

    /// As [`Self::queue`], for a statement without rows that the server should parse only once. Nothing else
    /// may be queued. If the server cannot prepare it, it is sent as text.
    pub async fn queue_frequent(&mut self, sql: &str) {
        self.statements.uses += 1;
        let statement_id = match self.statements.entries.get_mut(sql.as_bytes()) {
            Some(entry) => {
                entry.last_use = self.statements.uses;
                Ok(entry.statement_id)
            }
            None => Box::pin(self.prepare(sql.as_bytes())).await.map(|it| it.statement_id),
        };
        match statement_id {
            Ok(statement_id) => self.queue(&Execute::encode(statement_id, &[])),
            Err(_) => self.queue(&[&[command::QUERY], sql.as_bytes()].concat()),
        }
    }

    /// Closes the statements that `select` picks by text and last use, along with the next request.
    pub(crate) fn close_statements(&mut self, select: impl Fn(&[u8], u64) -> bool) {
        for (_, entry) in
            self.statements.entries.extract_if(|sql, entry| select(sql, entry.last_use))
        {
            self.packets.sequence = 0;
            self.packets
                .write(&[&[command::STMT_CLOSE][..], &entry.statement_id.to_le_bytes()].concat());
        }
    }
}

/// By default, a server allows 16,382 statements on 151 connections.
const MAX_CACHED_STATEMENTS: usize = 100;
const MAX_CACHED_BYTES: usize = 1 << 20;
