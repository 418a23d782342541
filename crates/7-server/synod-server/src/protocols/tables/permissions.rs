//! Authorizes table requests. Roles apply to keys, so `synod/rows/T` stands for all rows of table T. The
//! node uses its local users and roles, so rows do not wait for the coordination leader.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_api::etcd::service::Sender;
use synod_base::secret_tables::SECRET_TABLES;
use synod_client::NodeHandle;
use synod_node::{Identity, RequestError};
use synod_state::auth::{Access, AuthQuestion, AuthRefusal, Permission};
use synod_state::kv::KeyRange;
use synod_tables::{
    Ask, AskKind, CATALOG_PREFIX, DraftCall, QUEUE_PREFIX, TOPIC_PREFIX, TableError, Transaction,
    final_name, is_draft,
};

use super::TableApi;

/// Who asks; `None` where nobody need say it. Strangers are refused before their request is read.
pub(crate) fn caller(sender: Option<Sender>) -> Result<Option<Identity>, RequestError> {
    match sender.map(|Sender(who)| who).transpose()? {
        Some(Identity::Nobody) => Err(AuthRefusal::UserEmpty.into()),
        who => Ok(who),
    }
}

/// Refuses unless this one may ask that.
pub(crate) async fn check(
    node: &NodeHandle,
    who: Option<&Identity>,
    ask: &Ask,
) -> Result<(), RequestError> {
    let Some(who) = who else { return Ok(()) };
    let user = node.on_behalf_of(who.clone());
    if let Some((action, object)) = super::audit::describe(ask) {
        synod_client::audit::note_object(format!("{action} {object}").as_bytes());
    }
    let question = match ask {
        Ask::Txn { table, txn } if !txn.writes.is_empty() => {
            if !txn.conditions.is_empty() || !txn.reads.is_empty() {
                user.authorize(on_rows(table, Access::Read)).await?;
            }
            on_rows(table, Access::Write)
        }
        Ask::Txn { table, .. } => on_rows(table, Access::Read),
        Ask::Overview | Ask::VisibleOverview | Ask::Quarantined | Ask::Consensus => {
            let range = KeyRange::prefix(CATALOG_PREFIX);
            AuthQuestion::IsPermitted(Permission { access: Access::Read, range })
        }
        Ask::Queue { queue, call } => call.needs(queue),
        Ask::RoomToRestore { table, .. } => match table.strip_prefix(QUEUE_PREFIX) {
            Some(queue) => on_tasks(queue, Access::ReadWrite),
            None => AuthQuestion::IsRoot,
        },
        Ask::Format => return Ok(()),
        _ => match ask.kind() {
            AskKind::Scan(table) | AskKind::Describe(table) => on_rows(table, Access::Read),
            AskKind::Change { .. } | AskKind::Other => AuthQuestion::IsRoot,
        },
    };
    user.authorize(question).await
}

impl TableApi {
    /// Whether this is a step in the restore of a topic that the user could also create and fill by hand.
    /// Replacing a topic needs root, like an undelete.
    pub(super) fn may_restore_topic(&self, who: Option<&Identity>, ask: &Ask) -> bool {
        use DraftCall::{Check, Describe, Publish};
        let (Ask::RoomToRestore { table, .. }
        | Ask::Draft {
            table,
            call: Check { replace: false } | Describe | Publish { replace: false, .. },
        }) = ask
        else {
            return false;
        };
        who.zip(final_name(table).strip_prefix(TOPIC_PREFIX)).is_some_and(|(who, topic)| {
            synod_kafka_server::may_restore(&self.users.borrow(), who, topic)
        })
    }

    /// Requires the rights that each step would need by itself. The inner error is an invalid transaction.
    pub(super) async fn authorize_transaction(
        &self,
        who: Option<&Identity>,
        txn: &Transaction,
    ) -> Result<Result<(), TableError>, RequestError> {
        let Some(who) = who else { return Ok(Ok(())) };
        // This limits the number of questions.
        if let Err(invalid) = txn.check() {
            return Ok(Err(invalid));
        }
        let user = self.node.on_behalf_of(who.clone());
        for table in BTreeSet::from_iter(txn.read_tables()) {
            user.authorize(on_rows(table, Access::Read)).await?;
        }
        for table in BTreeSet::from_iter(txn.written_tables()) {
            user.authorize(on_rows(table, Access::Write)).await?;
        }
        for queue in BTreeSet::from_iter(txn.queues()) {
            user.authorize(on_tasks(queue, Access::Write)).await?;
        }
        for queue in BTreeSet::from_iter(txn.queues_of_ended_tasks()) {
            user.authorize(on_tasks(queue, Access::ReadWrite)).await?;
        }
        let known = self.users.borrow();
        match txn.topics().all(|topic| synod_kafka_server::may_produce(&known, who, topic)) {
            true => Ok(Ok(())),
            false => Err(AuthRefusal::PermissionDenied.into()),
        }
    }
}

fn on_tasks(queue: &str, access: Access) -> AuthQuestion {
    let range = KeyRange::prefix(format!("synod/tasks/{queue}/"));
    AuthQuestion::IsPermitted(Permission { access, range })
}

fn on_rows(table: &str, access: Access) -> AuthQuestion {
    if SECRET_TABLES.contains(&table) || is_draft(table) {
        return AuthQuestion::IsRoot;
    }
    let range = KeyRange { key: format!("synod/rows/{table}").into(), range_end: Bytes::new() };
    AuthQuestion::IsPermitted(Permission { access, range })
}
