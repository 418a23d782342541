//! Describes the table requests that are administrative changes, for the audit log.

use synod_tables::{Ask, DraftCall, final_name};

/// The action and its object. `None` for reads, and for requests on rows and tasks.
pub(super) fn describe(ask: &Ask) -> Option<(&'static str, String)> {
    Some(match ask {
        Ask::Create { table, .. } | Ask::CreateWith { table, .. } => {
            ("create table", table.clone())
        }
        Ask::Remove { table } => ("delete table", table.clone()),
        Ask::Undelete { table, .. } => ("undelete table", table.clone()),
        Ask::Draft { table, call: DraftCall::Publish { .. } } => {
            ("restore table", final_name(table).into())
        }
        Ask::Purge { table, .. } => ("purge table", table.clone()),
        Ask::Split { table, .. } => ("split table", table.clone()),
        Ask::Merge { table, .. } => ("merge table", table.clone()),
        Ask::Alter { table, change } => ("alter table", format!("{table} {change:?}")),
        Ask::GiveUp { table, partition, dry_run: false } => {
            ("give up partition", format!("{table} {partition}"))
        }
        Ask::ChangeSite { node, change } => ("place member", format!("{node} {change:?}")),
        Ask::SetConsensus(protocol) => ("set consensus", protocol.name().into()),
        Ask::FinishUpgrade => ("finish upgrade", String::new()),
        _ => return None,
    })
}
