//! Describes the table requests that are administrative changes, for the audit log.

use synod_tables::{Ask, AskKind, DraftCall, final_name};

/// The action and its object. `None` for reads, and for requests on rows and tasks.
pub(super) fn describe(ask: &Ask) -> Option<(&'static str, String)> {
    if let AskKind::Change { table, action, detail } = ask.kind() {
        let detail = detail.map(|detail| format!(" {detail:?}")).unwrap_or_default();
        return Some((action, format!("{table}{detail}")));
    }
    Some(match ask {
        Ask::Draft { table, call: DraftCall::Publish { .. } } => {
            ("restore table", final_name(table).into())
        }
        Ask::GiveUp { table, partition, dry_run: false } => {
            ("give up partition", format!("{table} {partition}"))
        }
        Ask::ChangeSite { node, change } => ("place member", format!("{node} {change:?}")),
        Ask::SetConsensus(protocol) => ("set consensus", protocol.name().into()),
        Ask::FinishUpgrade => ("finish upgrade", String::new()),
        _ => return None,
    })
}
