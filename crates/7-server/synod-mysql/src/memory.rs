//! Counts a buffer that grows, such as the groups of a merge, in the node's memory budget.
//!
//! Its session already holds memory and cannot wait for more, so at the limit the statement fails. Single
//! packets wait instead, in `Packets`.

use synod_base::memory::{MemoryBudget, MemoryExhausted, MemoryUse, Reservation};
use synod_mysql_wire::SqlError;

#[derive(Default)]
pub(crate) struct BufferMemory(Option<Reservation>);

impl BufferMemory {
    /// Covers a buffer of this size. A session may exceed the limit while the others use under half of it.
    pub fn grow_to(&mut self, account: &MemoryBudget, bytes: usize) -> Result<(), SqlError> {
        if bytes <= self.0.as_ref().map_or(STEP_BYTES, Reservation::bytes) {
            return Ok(());
        }
        let (used, limit) = (
            account.used_bytes(MemoryUse::Connections),
            account.limit_bytes(MemoryUse::Connections),
        );
        if used >= limit && used.saturating_sub(account.account_bytes()) > limit / 2 {
            account.note_refusal();
            return Err(SqlError::new(OUT_OF_RESOURCES, MemoryExhausted));
        }
        self.0.get_or_insert_with(|| account.charge(0)).resize(bytes.next_multiple_of(STEP_BYTES));
        Ok(())
    }
}

/// Smaller buffers are not counted.
const STEP_BYTES: usize = 64 * 1024;
const OUT_OF_RESOURCES: u16 = 1041;
