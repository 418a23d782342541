//! The resource limits of an instance.
//!
//! A request beyond the limits is denied and is the module's fault. A failed allocation within the limits
//! is the host's fault, and another machine may succeed.

use super::error::ModuleError;
use wasmtime::{ResourceLimiter, ResourcesRequired};

/// Elements of all tables of an instance together; they are outside its memory.
pub(super) const TABLE_ELEMENTS: usize = 100_000;
/// Tables of an instance.
const TABLES: usize = 16;

/// What one instance may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Limits {
    /// Bytes of its memory.
    pub memory_bytes: usize,
    /// Time for one batch.
    pub timeout_ms: u32,
    /// The output limit of a task.
    pub output_bytes: u64,
}

/// Rejects a module whose initial tables exceed the limits.
pub(super) fn check(wants: &ResourcesRequired) -> Result<(), ModuleError> {
    let largest = wants.max_initial_table_size.unwrap_or(0);
    if wants.num_tables as usize > TABLES || largest > TABLE_ELEMENTS as u64 {
        return Err(ModuleError::TablesTooLarge {
            tables: wants.num_tables as usize,
            largest,
            max_tables: TABLES,
            max_elements: TABLE_ELEMENTS,
        });
    }
    Ok(())
}

/// What one instance has, and what it may have.
#[derive(Debug)]
pub(super) struct InstanceLimits {
    memory_bytes: usize,
    table_elements: usize,
    /// What the last table took.
    taken: usize,
    /// Whether it was refused something that it wanted at its start.
    refused: bool,
    /// The host's allocation error, if any.
    failed: Option<String>,
}

impl InstanceLimits {
    /// For an instance with so much memory.
    pub fn new(memory_bytes: usize) -> InstanceLimits {
        let table_elements = TABLE_ELEMENTS;
        InstanceLimits { memory_bytes, table_elements, taken: 0, refused: false, failed: None }
    }

    /// Whether the module wanted more than it may have.
    pub fn has_refused(&self) -> bool {
        self.refused
    }

    /// The host's allocation error, if any.
    pub fn failure(&self) -> Option<&str> {
        self.failed.as_deref()
    }
}

impl ResourceLimiter for InstanceLimits {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let may = desired <= self.memory_bytes.min(maximum.unwrap_or(usize::MAX));
        self.refused |= !may && current == 0;
        Ok(may)
    }

    /// The request was within the limits, so the host is out of memory. The module would mistake that for a
    /// limit and produce a different result than on other machines.
    fn memory_grow_failed(&mut self, error: wasmtime::Error) -> wasmtime::Result<()> {
        self.failed = Some(format!("{error:#}"));
        Err(error)
    }

    fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let more = desired.saturating_sub(current);
        let may = more <= self.table_elements && desired <= maximum.unwrap_or(usize::MAX);
        self.refused |= !may && current == 0;
        self.taken = if may { more } else { 0 };
        self.table_elements -= self.taken;
        Ok(may)
    }

    fn table_grow_failed(&mut self, error: wasmtime::Error) -> wasmtime::Result<()> {
        self.table_elements += std::mem::take(&mut self.taken);
        self.failed = Some(format!("{error:#}"));
        Err(error)
    }

    fn instances(&self) -> usize {
        1
    }

    fn tables(&self) -> usize {
        TABLES
    }

    fn memories(&self) -> usize {
        1
    }
}
