//! Streams rows from the sources into the shadow tables.
//!
//! Each target inserts one batch while the next one fills. A row never replaces another: if a unique value
//! has moved from a row whose change has not been applied yet, the row is reported, to be read again later.

use std::mem::take;

use synod_mysql_shards::Head;
use synod_mysql_wire::{Column, Format, SqlError, code};
use synod_sql::ShardId;

use super::{Key, Layout};
use crate::error::{JobError, Result};
use crate::limits::BATCH_BYTES;
use crate::link::{Area, Link, Links, qualified};

pub struct Transfer<'a> {
    layout: &'a Layout,
    writers: &'a mut Links,
    columns: Vec<Column>,
    targets: Vec<Target>,
    pub row_count: u64,
    /// The rows that a target has rejected as duplicates.
    pub rejected: Vec<(Key, SqlError)>,
}

struct Target {
    shard: ShardId,
    /// Rows as the source sent them.
    filling: Vec<Vec<u8>>,
    filling_bytes: usize,
    /// The rows of the `INSERT` whose response has not been read.
    in_flight: Vec<Vec<u8>>,
}

impl<'a> Transfer<'a> {
    pub fn new(layout: &'a Layout, writers: &'a mut Links) -> Self {
        let target =
            |shard| Target { shard, filling: Vec::new(), filling_bytes: 0, in_flight: Vec::new() };
        let targets = layout.targets.iter().copied().map(target).collect();
        Transfer {
            layout,
            writers,
            columns: Vec::new(),
            targets,
            row_count: 0,
            rejected: Vec::new(),
        }
    }

    /// Copies the rows that satisfy `condition` from the table in `database`.
    pub async fn read(&mut self, source: &mut Link, database: &str, condition: &str) -> Result<()> {
        let (list, table) = (self.layout.select_list(), qualified(database, &self.layout.name));
        let select = format!("SELECT {list} FROM {table} FORCE INDEX (PRIMARY) WHERE {condition}");
        source.connection.send_query(select.as_bytes()).await?;
        let Head::Columns(columns) = source.connection.read_head().await? else {
            return Err(SqlError::malformed().into());
        };
        self.columns = columns;
        let (mut children, mut children_bytes) = (Vec::new(), 0);
        let shard = source.shard;
        while let Some(row) = source.connection.read_row().await? {
            self.row_count += 1;
            if self.layout.following.is_none() {
                let owner = self.layout.owner(&Format::Text.split(&self.columns, row)?, shard)?;
                self.add(row, owner).await?;
                continue;
            }
            children.push(row.to_vec());
            children_bytes += row.len();
            if children_bytes > BATCH_BYTES {
                self.add_children(take(&mut children)).await?;
                children_bytes = 0;
            }
        }
        self.add_children(children).await
    }

    /// Without an owner, the row is for every target.
    async fn add(&mut self, row: &[u8], owner: Option<ShardId>) -> Result<()> {
        for index in 0..self.targets.len() {
            if owner.is_some_and(|owner| owner != self.targets[index].shard) {
                continue;
            }
            if self.targets[index].filling_bytes + row.len() > BATCH_BYTES {
                self.flush(index).await?;
            }
            self.targets[index].filling_bytes += row.len();
            self.targets[index].filling.push(row.to_vec());
        }
        Ok(())
    }

    async fn add_children(&mut self, rows: Vec<Vec<u8>>) -> Result<()> {
        let Some(following) = &self.layout.following else { return Ok(()) };
        for index in 0..self.targets.len() {
            self.settle(index).await?;
        }
        let mut values = Vec::new();
        for row in &rows {
            values.push(self.layout.key_of(&Format::Text.split(&self.columns, row)?));
        }
        for (row, owner) in rows.iter().zip(following.owners(&values, self.writers).await?) {
            self.add(row, Some(owner)).await?;
        }
        Ok(())
    }

    /// Returns when all rows are committed or rejected.
    pub async fn finish(&mut self) -> Result<()> {
        for index in 0..self.targets.len() {
            self.flush(index).await?;
        }
        for index in 0..self.targets.len() {
            self.settle(index).await?;
        }
        Ok(())
    }

    async fn flush(&mut self, index: usize) -> Result<()> {
        let target = &mut self.targets[index];
        let (shard, rows) = (target.shard, take(&mut target.filling));
        target.filling_bytes = 0;
        if !rows.is_empty() {
            let sql = self.statement(shard, &rows)?;
            self.settle(index).await?;
            send(self.writers.get(shard), &sql).await?;
            self.targets[index].in_flight = rows;
        }
        Ok(())
    }

    /// Awaits the batch in flight. If it has duplicates, finds them by halving and inserts the rest.
    async fn settle(&mut self, index: usize) -> Result<()> {
        let (shard, batch) = (self.targets[index].shard, take(&mut self.targets[index].in_flight));
        let (mut sent, mut unsent) = (&batch[..], Vec::new());
        while !sent.is_empty() {
            let link = self.writers.get(shard);
            match (link.connection.read_head().await, sent) {
                (Ok(Head::Ok(ok)), _) if self.layout.is_altered && ok.warnings > 0 => {
                    check_warnings(link, ok.warnings).await?
                }
                (Ok(_), _) => {}
                (Err(error), _) if error.code != code::DUPLICATE_ENTRY => {
                    return Err(link.attribute(error).into());
                }
                (Err(error), [row]) => {
                    let cells = Format::Text.split(&self.columns, row)?;
                    self.rejected.push((self.layout.key.of_row(cells.into_iter()), error));
                }
                (Err(_), _) => unsent.extend(sent.chunks(sent.len().div_ceil(2))),
            }
            let Some(next) = unsent.pop() else { break };
            let sql = self.statement(shard, next)?;
            send(self.writers.get(shard), &sql).await?;
            sent = next;
        }
        Ok(())
    }

    fn statement(&mut self, shard: ShardId, rows: &[Vec<u8>]) -> Result<Vec<u8>> {
        let table = qualified(&self.writers.get(shard).area(Area::New), &self.layout.name);
        let mut sql = format!("INSERT {table} ({}) VALUES ", self.layout.insert_list).into_bytes();
        for row in rows {
            self.layout.write_row(&Format::Text.split(&self.columns, row)?, &mut sql)?;
            sql.push(b',');
        }
        sql.pop();
        Ok(sql)
    }
}

/// Fails if a value was changed to fit its new column. An added column may lack a default.
async fn check_warnings(link: &mut Link, count: u16) -> Result<()> {
    const NO_DEFAULT: u64 = 1364;
    let warnings = link.query("SHOW WARNINGS").await?;
    match warnings.iter().find(|row| row.number(1) != Some(NO_DEFAULT)) {
        Some(row) => {
            let code = row.number(1).map_or(code::UNKNOWN, |code| code as u16);
            let message = row.text(2).replace(&link.area(Area::New), &link.database);
            Err(JobError::Permanent(SqlError::new(code, message)))
        }
        None if warnings.len() < usize::from(count) => {
            Err(JobError::permanent(format!("{} needs a higher max_error_count", link.name)))
        }
        None => Ok(()),
    }
}

async fn send(link: &mut Link, sql: &[u8]) -> Result<()> {
    // A server hangs up on a statement that is too long, which would look like a temporary failure.
    let size = sql.len() as u64 + 1;
    if sql.len() > 2 * BATCH_BYTES && size >= link.number("SELECT @@max_allowed_packet").await? {
        let reason = format!("a row needs a max_allowed_packet above {size} on {}", link.name);
        return Err(JobError::permanent(reason));
    }
    Ok(link.connection.send_query(sql).await?)
}
