//! Makes a write depend on what its permission check has assumed, because this node's copy may be behind.
//!
//! The write becomes an ordinary transaction, which every released version applies in the same way.

use synod_node::{Reply, RequestError, Response};
use synod_state::kv::{Command, CommandResult, Compare, TxnOp, TxnOpResult, TxnRequest};
use tokio::sync::oneshot;

/// Rewrites the command, and returns where its reply must go so that `client` gets that of the original.
pub(super) fn require(
    compare: Vec<Compare>,
    command: &mut Command,
    client: oneshot::Sender<Reply>,
) -> oneshot::Sender<Reply> {
    if compare.is_empty() {
        return client;
    }
    let op = match command.clone() {
        Command::Put(put) => TxnOp::Put(put),
        Command::DeleteRange(delete) => TxnOp::DeleteRange(delete),
        Command::Txn(txn) => TxnOp::Txn(txn),
        Command::Compact { .. } | Command::LeaseGrant { .. } | Command::LeaseRevoke { .. } => {
            return client;
        }
    };
    *command = Command::Txn(TxnRequest { compare, success: vec![op], failure: Vec::new() });
    let (sender, reply) = oneshot::channel();
    tokio::spawn(async move {
        // The node may have stopped, and the client may have gone.
        if let Ok(reply) = reply.await {
            drop(client.send(original_reply(reply)));
        }
    });
    sender
}

fn original_reply(reply: Reply) -> Reply {
    let Ok((header, Response::Write(CommandResult::Txn(mut txn)))) = reply else { return reply };
    let result = match txn.responses.pop() {
        Some(TxnOpResult::Put { prev_kv }) => CommandResult::Put { prev_kv },
        Some(TxnOpResult::DeleteRange { deleted, prev_kvs }) => {
            CommandResult::DeleteRange { deleted, prev_kvs }
        }
        Some(TxnOpResult::Txn(inner)) => CommandResult::Txn(inner),
        // Nothing was written. Clients retry after this error, and the node has caught up by now.
        Some(TxnOpResult::Range(_)) | None => return Err(RequestError::Overloaded),
    };
    Ok((header, Response::Write(result)))
}
