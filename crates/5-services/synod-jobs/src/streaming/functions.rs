//! The implementation of the `Job` trait for streaming jobs.

use super::classes::PartitionerClass;
use super::feeder::with_pair;
use super::job::{PairEncoder, Streaming};
use super::settings::{DEFAULT_ATTEMPTS, TaskFunction};
use super::{map, reduce};
use crate::combine::PairSink;
use crate::emit::Emitter;
use crate::error::JobError;
use crate::job::Job;
use crate::map_input::MapInput;
use crate::record::Record;
use crate::reduce_input::{ReduceInput, Values};
use crate::sink::Sink;
use crate::task::{Attempts, MAX_ATTEMPTS, TaskContext};

impl Job for Streaming {
    const RUNS_COMMANDS: bool = true;
    const WRITES_PAIRS: bool = true;

    fn attempts(&self) -> Attempts {
        self.settings.attempts_or(DEFAULT_ATTEMPTS)
    }

    fn attempts_on_cluster(&self) -> Attempts {
        self.settings.attempts_or(MAX_ATTEMPTS)
    }

    fn total_order(&self) -> bool {
        self.settings.partitioner == PartitionerClass::TotalOrder
    }

    fn combines_runs(&self) -> bool {
        self.settings.combiner.is_some()
    }

    fn map(&self, record: Record<'_>, out: &mut Emitter<'_, Self>) {
        let mut encoder = PairEncoder::default();
        with_pair(&self.settings, record, &mut |key, value| {
            encoder.emit(self, 1, (key, value), out);
        });
    }

    /// The keys of the input, as they would be if the mapper passed lines on. To ask the mapper
    /// itself would cost a process for every sample; if it makes other keys, the part files are in
    /// order all the same, only less even in size.
    fn sample(&self, record: Record<'_>, out: &mut Emitter<'_, Self>) {
        let mut encoder = PairEncoder::default();
        match &self.settings.mapper {
            TaskFunction::Command(_) => {
                let pipes = &self.settings.map;
                let key = map::key_of_line(record.bytes, &pipes.output_separator, pipes.key_fields);
                encoder.emit(self, 1, (key, b""), out);
            }
            _ => self.map(record, out),
        }
    }

    fn map_split(
        &self,
        task: &TaskContext<'_>,
        input: &mut MapInput<'_>,
        out: &mut Emitter<'_, Self>,
    ) -> Result<(), JobError> {
        map::run(self, task, input, out)
    }

    fn combine_run(
        &self,
        task: &TaskContext<'_>,
        input: &mut ReduceInput<'_, Self>,
        out: &mut PairSink<'_>,
    ) -> Result<(), JobError> {
        reduce::combine(self, task, input, out)
    }

    fn partition(&self, key: &[u8], partitions: u32) -> u32 {
        if !self.orders_by_sort_key() {
            return self.partition_of(key, partitions);
        }
        let stored = key.first_chunk().map_or(0, |bytes| u16::from_be_bytes(*bytes));
        u32::from(stored).min(partitions - 1)
    }

    fn reduce(&self, key: &[u8], values: &mut Values<'_, Self>, out: &mut Sink) {
        while let Some(value) = values.next() {
            let (key, value) = self.real(key, value);
            self.reduce_lines.write(key, value, out);
        }
    }

    fn reduce_partition(
        &self,
        task: &TaskContext<'_>,
        input: &mut ReduceInput<'_, Self>,
        out: &mut Sink,
    ) -> Result<(), JobError> {
        reduce::run(self, task, input, out)
    }

    fn write_pair(&self, key: &[u8], value: &[u8], out: &mut Sink) {
        self.map_lines.write(key, value, out);
    }
}
