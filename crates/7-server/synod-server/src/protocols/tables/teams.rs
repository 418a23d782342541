//! What the members of a team may do with its tables beyond using their rows, and how lists are filtered.

use synod_base::teams::{self, KINDS, Storage};
use synod_client::Consistency;
use synod_node::{Identity, RequestError};
use synod_state::auth::{Access, AuthQuestion, ROOT};
use synod_state::kv::KeyRange;
use synod_tables::{
    Ask, AskKind, CATALOG_PREFIX, QUEUE_PREFIX, Reply, TableError, Tables, Transaction, is_draft,
};

use super::{TableApi, permissions};
use crate::protocols::readable::Readable;

impl TableApi {
    /// Refuses a request that the user has no right to, and that does not concern only their team.
    pub(super) async fn authorize(
        &self,
        who: Option<&Identity>,
        ask: &Ask,
    ) -> Result<(), RequestError> {
        match who {
            Some(who) if self.is_for_owner(who, ask) => Ok(()),
            _ => permissions::check(&self.node, who, ask).await,
        }
    }

    /// Executes an authorized request, and removes from a list what the user may not see.
    pub(super) async fn ask_as(
        &self,
        who: Option<&Identity>,
        mut ask: Ask,
    ) -> Result<Reply, TableError> {
        let Some(who) = who else { return self.router.ask(ask).await };
        if let Ask::Commit(txn) = &mut ask {
            self.scope_request_ids(Some(who), txn).await?;
        }
        let is_filtered = ask == Ask::VisibleOverview;
        let mut reply = self.router.ask(ask).await?;
        match &mut reply {
            Reply::Overview(overview) if is_filtered => {
                overview.retain_tables(&self.visible_to(who))
            }
            Reply::Consensus(report) => {
                let is_visible = self.visible_to(who);
                report.tables.retain(|table| is_visible(&table.name));
            }
            Reply::Deleted(tables) if !self.is_root(who) => {
                tables.retain(|table| self.owns(who, &table.name))
            }
            _ => {}
        }
        Ok(reply)
    }

    /// Keeps the request IDs of a team apart from those of other teams, and of earlier ones with its name.
    pub(super) async fn scope_request_ids(
        &self,
        who: Option<&Identity>,
        txn: &mut Transaction,
    ) -> Result<(), TableError> {
        let who = who.filter(|_| txn.has_request_id());
        let Some(name) = who.and_then(|who| self.team_of(who)) else { return Ok(()) };
        // A team is older than its role, so this node knows it.
        let found = Box::pin(self.router.router.team(&name, Consistency::Serializable)).await?;
        let (team, _) =
            found.ok_or_else(|| TableError::Forbidden(format!("team {name} was deleted")))?;
        txn.scope_request_ids(team.id);
        Ok(())
    }

    fn is_for_owner(&self, who: &Identity, ask: &Ask) -> bool {
        if let AskKind::Change { table, .. } | AskKind::Describe(table) = ask.kind() {
            return self.owns(who, table);
        }
        match ask {
            Ask::Queue { queue, call } if call.needs(queue) == AuthQuestion::IsRoot => {
                self.owns(who, &format!("{QUEUE_PREFIX}{queue}"))
            }
            Ask::Deleted | Ask::Consensus => self.team_of(who).is_some(),
            Ask::VisibleOverview => {
                Readable::part_of(&KeyRange::prefix(ROWS_PREFIX), &self.users.borrow(), who)
                    .is_some()
            }
            _ => false,
        }
    }

    /// Whether this name in the catalog is of the user's team, and the user may read and write its data.
    fn owns(&self, who: &Identity, table: &str) -> bool {
        let users = self.users.borrow();
        let Some(team) = users.team_of(who).filter(|_| !is_draft(table)) else { return false };
        KINDS.iter().any(|kind| {
            let Storage::Table(prefix) = kind.storage else { return false };
            table.strip_prefix(prefix).is_some_and(|name| {
                teams::owner(name.as_bytes()) == Some(team)
                    && users.allows(who, Access::ReadWrite, &format!("{}{name}", kind.key_prefix))
            })
        })
    }

    /// Decides by a table's name whether the user sees it in a list.
    fn visible_to<'a>(&'a self, who: &'a Identity) -> impl Fn(&str) -> bool + 'a {
        let sees_all = self.reads_all(who, CATALOG_PREFIX);
        move |table| {
            let key = format!("{ROWS_PREFIX}{table}");
            sees_all
                || (!table.contains(':') && self.users.borrow().allows(who, Access::Read, &key))
        }
    }

    fn reads_all(&self, who: &Identity, prefix: &'static str) -> bool {
        let all = KeyRange::prefix(prefix);
        Readable::part_of(&all, &self.users.borrow(), who)
            .is_some_and(|readable| readable.covers(&all))
    }

    fn is_root(&self, who: &Identity) -> bool {
        let users = self.users.borrow();
        !users.enabled || users.user(who).is_some_and(|user| user.roles.contains(ROOT))
    }

    fn team_of(&self, who: &Identity) -> Option<String> {
        self.users.borrow().team_of(who).map(String::from)
    }
}

const ROWS_PREFIX: &str = "synod/rows/";
