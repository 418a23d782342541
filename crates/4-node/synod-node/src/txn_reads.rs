//! Limits the results of the read-only transactions of one turn. They are built as a whole, and connections
//! count them against the memory budget only after the turn.

use synod_base::memory::LARGE_BYTES;
use synod_base::{MemoryBudget, MemoryUse};
use synod_state::kv::{TxnOpResult, TxnResult};

use crate::request::RequestError;

#[derive(Debug, Default)]
pub(crate) struct TxnReads {
    pub memory: MemoryBudget,
    /// Of the large results of this turn.
    turn_bytes: u64,
}

impl TxnReads {
    /// The first large result of a turn passes, whatever its size.
    pub fn admit(&mut self, result: TxnResult) -> Result<TxnResult, RequestError> {
        let bytes = size_bytes(&result);
        if bytes > LARGE_BYTES {
            if self.turn_bytes > self.memory.limit_bytes(MemoryUse::Connections) / 2 {
                self.memory.note_refusal();
                return Err(RequestError::Overloaded);
            }
            self.turn_bytes += bytes as u64;
        }
        Ok(result)
    }

    pub fn end_turn(&mut self) {
        self.turn_bytes = 0;
    }
}

fn size_bytes(result: &TxnResult) -> usize {
    let of_one = |response: &TxnOpResult| match response {
        TxnOpResult::Range(range) => range.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum(),
        TxnOpResult::Txn(nested) => size_bytes(nested),
        TxnOpResult::Put { .. } | TxnOpResult::DeleteRange { .. } => 0,
    };
    result.responses.iter().map(of_one).sum()
}
