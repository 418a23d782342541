//! Refuses a restore that a team's quota has no room for, before the restore fills it.

use synod::client::Remote;
use synod::tables::{Ask, Tables};
use synod_tables::owner_of_table;

use super::draft::has_drafts;
use crate::cli::Outcome;
use crate::cli::failure::Failure;
use crate::cli::table::with_retries;

/// `table` is the target's name in the catalog.
pub async fn check_room(remote: &Remote, table: &str, bytes: u64) -> Outcome {
    // Teams came with the same format as drafts.
    if owner_of_table(table).is_none() || !has_drafts(remote).await? {
        return Ok(());
    }
    let checked = with_retries(|| remote.ask(Ask::RoomToRestore { table: table.into(), bytes }));
    checked.await.map(drop).map_err(|error| match Failure::from(error) {
        Failure::Failed(why) => Failure::Failed(format!("nothing was restored: {why}")),
        other => other,
    })
}
