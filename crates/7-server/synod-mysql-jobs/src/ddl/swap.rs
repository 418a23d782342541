//! Tells whether a shard has run a `RENAME TABLE` that may leave all definitions as they were.
//!
//! The statement also renames an empty table of the job, and a server does all of its renames or none.

use synod_mysql_wire::SqlError;

use crate::definition::Definition;
use crate::link::{Area, Link};

/// Returns the statement to run.
pub async fn prepare(link: &mut Link, sql: &[u8]) -> Result<Vec<u8>, SqlError> {
    let area = link.area(Area::New);
    link.execute(format!("CREATE DATABASE IF NOT EXISTS {area}")).await?;
    let create = format!("CREATE TABLE IF NOT EXISTS {area}.{BEFORE} (id INT PRIMARY KEY)");
    link.execute(create + " ENGINE=InnoDB").await?;
    // The line break ends a comment.
    Ok([sql, format!("\n, {area}.{BEFORE} TO {area}.{AFTER}").as_bytes()].concat())
}

pub async fn has_run(link: &mut Link) -> Result<bool, SqlError> {
    Ok(Definition::read_in(link.area(Area::New), link, AFTER).await?.is_some())
}

const BEFORE: &str = "_synod_before";
const AFTER: &str = "_synod_after";
