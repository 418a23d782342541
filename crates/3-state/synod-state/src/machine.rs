//! [`Machine`]: what a group agrees on.
//!
//! In each turn its host applies commands, calls [`Machine::before_write`], writes the batch to the engine,
//! calls [`Machine::on_written`], and then asks queries. All that a machine has is in its engine: a copy of
//! that is a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use synod_storage::engine::{Engine, EngineError, WriteBatch};

/// A deterministic state. An error of the engine stops the node; a refusal is an outcome.
pub trait Machine: Sized {
    /// What changes it.
    type Command;
    /// What a command leads to.
    type Outcome;
    /// What only reads it.
    type Query;
    /// What a query finds.
    type Answer;

    /// The state that this engine holds; in an empty one, the first.
    fn load(engine: Arc<dyn Engine>) -> Result<Self, EngineError>;

    /// Whether the command is refused where the disk is full.
    fn needs_room(command: &Self::Command) -> bool;

    /// The same commands give the same outcomes and the same state, however they are cut into batches.
    fn execute(
        &mut self,
        command: &Self::Command,
        batch: &mut WriteBatch,
    ) -> Result<Self::Outcome, EngineError>;

    /// Adds what is written once for a batch.
    fn before_write(&mut self, _batch: &mut WriteBatch) {}

    /// The engine has the batch.
    fn on_written(&mut self);

    /// Changes nothing that replicas agree on.
    fn query(&mut self, query: &Self::Query) -> Result<Self::Answer, EngineError>;

    /// A few bytes for whoever places and divides groups.
    fn summary(&self) -> Bytes {
        Bytes::new()
    }
}
