//! The key-value state as a [`Machine`]. Watches, hashes, large ranges and the time of leases go beyond that
//! trait, and use [`Kv`] itself.

use std::sync::Arc;

use synod_request::groups::SHARED_CATALOG_KEYS;
use synod_storage::engine::{Engine, EngineError, WriteBatch};

use super::{Command, CommandResult, Kv, OpenError, Refusal, TxnOp, TxnRequest, TxnResult};
use crate::Machine;

impl Machine for Kv {
    type Command = Command;
    type Outcome = Result<CommandResult, Refusal>;
    type Query = TxnRequest;
    type Answer = Result<TxnResult, Refusal>;

    fn load(engine: Arc<dyn Engine>) -> Result<Self, EngineError> {
        Kv::open(engine).map_err(|error| match error {
            OpenError::Engine(error) => error,
            other => EngineError::Damaged(other.to_string()),
        })
    }

    /// As in etcd, commands that free space are accepted on a full disk.
    fn needs_room(command: &Command) -> bool {
        match command {
            Command::DeleteRange(_) | Command::Compact { .. } | Command::LeaseRevoke { .. } => {
                false
            }
            Command::Txn(txn) => puts(txn),
            Command::Put(_) | Command::LeaseGrant { .. } => true,
        }
    }

    fn execute(
        &mut self,
        command: &Command,
        batch: &mut WriteBatch,
    ) -> Result<Self::Outcome, EngineError> {
        self.apply(command, batch)
    }

    fn on_written(&mut self) {
        self.on_committed();
    }

    fn query(&mut self, query: &TxnRequest) -> Result<Self::Answer, EngineError> {
        self.read_txn(query)
    }
}

fn puts(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match op {
        TxnOp::Range(_) | TxnOp::DeleteRange(_) => false,
        TxnOp::Put(put) => !SHARED_CATALOG_KEYS.iter().any(|key| put.key == key.as_bytes()),
        TxnOp::Txn(inner) => puts(inner),
    })
}
