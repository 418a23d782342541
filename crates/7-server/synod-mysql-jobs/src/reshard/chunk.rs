//! Divides a table into ranges of its primary key, and compares a range with its copy.

use std::time::Duration;

use synod_mysql_wire::SqlError;
use synod_sql::Distribution;

use super::Layout;
use super::key::Cursor;
use crate::error::{JobError, Result};
use crate::limits::{FIRST_CHUNK_ROWS, MAX_CHUNK_ROWS, WORK_SLICE};
use crate::link::{Area, Link, Links};

/// One pass over a table. All sources share its ranges, so the targets are filled in key order.
pub struct Scan {
    pub cursor: Cursor,
    pub row_count: u64,
    chunk_rows: u64,
}

impl Scan {
    pub fn new(cursor: Cursor) -> Scan {
        Scan { cursor, row_count: 0, chunk_rows: FIRST_CHUNK_ROWS }
    }

    /// The end of the next chunk, in which no source has more than `chunk_rows` rows.
    pub async fn next_end(
        &self,
        layout: &Layout,
        readers: &mut Links,
        area: Option<Area>,
    ) -> Result<Cursor> {
        let mut end = Cursor::End;
        for source in &layout.sources {
            let select = format!(
                "SELECT {} FROM {} FORCE INDEX (PRIMARY) WHERE {} ORDER BY {} LIMIT {}, 1",
                layout.key_select_list(),
                readers.get(*source).table_in(area, &layout.name),
                layout.key.is_between(&self.cursor, &end),
                layout.key.names(),
                self.chunk_rows - 1
            );
            if let Some(row) = readers.get(*source).query(select).await?.first() {
                end = Cursor::After(layout.key.of_row((0..).map(|index| row.bytes(index))));
            }
        }
        Ok(end)
    }

    pub fn advance(&mut self, end: Cursor, row_count: u64, took: Duration) {
        self.cursor = end;
        self.row_count += row_count;
        if took < WORK_SLICE / 2 {
            self.chunk_rows = (self.chunk_rows * 2).min(MAX_CHUNK_ROWS);
        } else if took > WORK_SLICE * 2 {
            self.chunk_rows = self.chunk_rows.div_ceil(2);
        }
    }

    pub fn is_done(&self) -> bool {
        self.cursor == Cursor::End
    }
}

/// Fails unless sources and targets have the same rows in `range`. Returns their number.
pub async fn compare(
    layout: &Layout,
    range: &str,
    sources: &mut Links,
    targets: &mut Links,
    [source_area, target_area]: [Option<Area>; 2],
) -> Result<u64> {
    let (sources, targets) = tokio::try_join!(
        sources.each(&layout.sources, |link| checksum(source_area, link, layout, 0, range)),
        targets.each(&layout.targets, |link| checksum(target_area, link, layout, 1, range)),
    )?;
    let expected = total(&sources);
    let is_copied = matches!(layout.to, Distribution::Copied(_));
    let copies = if is_copied { targets } else { vec![total(&targets)] };
    match copies.iter().find(|copy| **copy != expected) {
        None => Ok(expected.row_count),
        Some(copy) => Err(JobError::permanent(format_args!(
            "the checksums of `{}` ({} rows) and its copy ({} rows) differ where {range}; a write may \
             have bypassed the binlog",
            layout.name, expected.row_count, copy.row_count
        ))),
    }
}

#[derive(PartialEq, Eq)]
struct Checksum {
    row_count: u64,
    sum: u64,
}

/// `side` is 0 for a source, and 1 for a target.
async fn checksum(
    area: Option<Area>,
    link: &mut Link,
    layout: &Layout,
    side: usize,
    range: &str,
) -> Result<Checksum, SqlError> {
    let (table, row) = (link.table_in(area, &layout.name), &layout.checksums[side]);
    let select =
        format!("SELECT COUNT(*), SUM({row}) FROM {table} FORCE INDEX (PRIMARY) WHERE {range}");
    let result = link.query(select).await?.pop().ok_or_else(SqlError::malformed)?;
    Ok(Checksum { row_count: result.number(0).unwrap_or(0), sum: result.number(1).unwrap_or(0) })
}

fn total(parts: &[Checksum]) -> Checksum {
    Checksum {
        row_count: parts.iter().map(|part| part.row_count).sum(),
        sum: parts.iter().map(|part| part.sum).sum(),
    }
}
