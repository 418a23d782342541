//! Jobs written in WebAssembly, for code that is not trusted.
//!
//! A module receives batches of records and returns batches of pairs; `docs/formats/wasm.md` defines the
//! interface. It can count, log and read its settings, but has no access to files, clocks, randomness or
//! other processes. Its memory, stack and time are bounded, and everything it returns is validated. The
//! same batches give the same results on every machine.
//!
//! `module.rs` loads, checks (`cost.rs`) and compiles modules on the threads of `compilers.rs`. `guest.rs`
//! runs one instance within `limits.rs`, with the imports in `host.rs`. `batch.rs` encodes the data, and
//! `tasks.rs` runs whole tasks and finds the record that a module fails on.

mod batch;
mod compilers;
mod cost;
mod error;
mod guest;
mod host;
mod limits;
mod module;
mod settings;
mod tasks;
mod ticker;

use crate::combine::PairSink;
use crate::emit::Emitter;
use crate::error::JobError;
use crate::job::Job;
use crate::map_input::MapInput;
use crate::named_job::{JobVisitor, Options};
use crate::progress::Progress;
use crate::reduce_input::ReduceInput;
use crate::sink::Sink;
use crate::spec::JobSpec;
use crate::task::TaskContext;
pub use settings::Wasm;
pub(crate) use settings::prepare_wasm_job;

/// Builds the job that a spec describes and gives it to `visitor`.
pub(crate) fn with_wasm_job<V: JobVisitor>(
    spec: &JobSpec,
    progress: &Progress,
    visitor: V,
) -> Result<V::Output, JobError> {
    let job = Wasm::<false>::load(&Options::of::<Wasm<false>>(spec)?, progress)?;
    if job.module.adds() {
        let Wasm { module, path, limits, arguments, bare } = job;
        return Ok(visitor.visit(&Wasm::<true> { module, path, limits, arguments, bare }));
    }
    Ok(visitor.visit(&job))
}

impl<const ADDS: bool> Job for Wasm<ADDS> {
    const COMBINED_VALUE_BYTES: Option<usize> = if ADDS { Some(8) } else { None };
    const COMBINES_RUNS: bool = false;
    const WRITES_PAIRS: bool = true;

    fn combines_runs(&self) -> bool {
        self.module.combines()
    }

    fn map_split(
        &self,
        task: &TaskContext<'_>,
        input: &mut MapInput<'_>,
        out: &mut Emitter<'_, Self>,
    ) -> Result<(), JobError> {
        tasks::map(self, task, input, out)
    }

    #[inline]
    fn combine(&self, total: &mut [u8], value: &[u8]) {
        let number =
            |bytes: &[u8]| bytes.first_chunk::<8>().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        let sum = number(total).saturating_add(number(value));
        total.copy_from_slice(&sum.to_le_bytes());
    }

    fn combine_run(
        &self,
        task: &TaskContext<'_>,
        input: &mut ReduceInput<'_, Self>,
        out: &mut PairSink<'_>,
    ) -> Result<(), JobError> {
        tasks::combine(self, task, input, out)
    }

    fn reduce_partition(
        &self,
        task: &TaskContext<'_>,
        input: &mut ReduceInput<'_, Self>,
        out: &mut Sink,
    ) -> Result<(), JobError> {
        tasks::reduce(self, task, input, out)
    }

    fn write_pair(&self, key: &[u8], value: &[u8], out: &mut Sink) {
        out.bytes(key);
        if self.bare {
            out.bytes(value);
            return out.end_bare_record();
        }
        if !value.is_empty() {
            out.bytes(b"\t");
            out.bytes(value);
        }
        out.end_record();
    }
}
