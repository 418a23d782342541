//! Takes the pairs that a map function emits.
//!
//! With a combiner pairs go to the combine table, unless the table is expected to absorb less than a
//! tenth of them: then they are appended like those of a job without one. When a buffer reaches
//! the task's share of the memory it becomes a run (`map_buffers.rs`). A failure to keep a run is remembered
//! and ends the task after the current block. Without reduce tasks pairs are not kept at all: the job writes
//! them to a part file as they come.

use crate::bad_records::BadRecords;
use crate::buffer::table::Upsert;
use crate::combine::no_memory;
use crate::counters::Counters;
use crate::error::JobError;
use crate::hash::{Head, head_of, head_within};
use crate::job::Job;
use crate::map_buffers::MapBuffers;
use crate::progress::Progress;
use crate::run::store::Run;
use crate::sink::Sink;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

const ONE_LENGTH: &str = "every value of a job with a combiner has its length";

/// Where a map function puts its pairs and counts.
pub struct Emitter<'t, J: Job> {
    job: &'t J,
    mode: Mode<'t>,
    /// `None` while sampling.
    progress: Option<&'t Progress>,
    failure: Option<JobError>,
    /// Whether a buffer is being turned into a run. A panic then is not caused by the current record.
    sealing: bool,
    pub(crate) counters: Counters,
    /// Offset and number of the record being mapped.
    pub(crate) position: (u64, u64),
    /// Set if the attempt continues after a panic to find further bad records.
    pub(crate) bad_records: Option<BadRecords>,
    /// Where a key of several parts is put together.
    joined: Vec<u8>,
}

/// What becomes of pairs.
enum Mode<'t> {
    /// They are combined in a table.
    Combine(MapBuffers<'t>),
    /// They are appended to a sort buffer.
    Append(MapBuffers<'t>),
    /// They are written to the part file.
    Write(Sink),
    /// Only keys are kept, to find the cut points of a range partition.
    Sample(Vec<Vec<u8>>),
    /// They are dropped, because the task is about to fail. The part file stays available to functions that
    /// write to it directly.
    Discard(Option<Sink>),
}

/// Bytes kept of a sampled key: any byte string is a valid cut point.
const SAMPLED_KEY_BYTES: usize = 256;

impl<'t, J: Job> Emitter<'t, J> {
    /// For a map task that leaves runs.
    pub(crate) fn new(job: &'t J, buffers: MapBuffers<'t>) -> Emitter<'t, J> {
        let progress = Some(buffers.task.progress);
        let is_combined = J::COMBINED_VALUE_BYTES.is_some();
        let mode = if is_combined { Mode::Combine(buffers) } else { Mode::Append(buffers) };
        Emitter::with(job, mode, progress)
    }

    /// For the sampler: keeps the beginning of every key and nothing else.
    pub(crate) fn sampling(job: &'t J) -> Emitter<'t, J> {
        Emitter::with(job, Mode::Sample(Vec::new()), None)
    }

    /// For a map task of a job without reduce tasks: pairs are written to `sink`.
    pub(crate) fn writing(job: &'t J, sink: Sink, progress: &'t Progress) -> Emitter<'t, J> {
        Emitter::with(job, Mode::Write(sink), Some(progress))
    }

    fn with(job: &'t J, mode: Mode<'t>, progress: Option<&'t Progress>) -> Emitter<'t, J> {
        Emitter {
            job,
            mode,
            progress,
            failure: None,
            sealing: false,
            counters: Counters::default(),
            position: (0, 0),
            bad_records: None,
            joined: Vec::new(),
        }
    }

    /// Emits a pair. With a combiner the value has the combiner's length.
    #[inline]
    pub fn emit(&mut self, key: &[u8], value: &[u8]) {
        self.emit_headed(head_of(key), key, value);
    }

    /// Emits a pair whose key is `buffer[key]`. The same as [`Emitter::emit`], only faster for
    /// short keys that lie in a larger buffer.
    #[inline]
    pub fn emit_within(&mut self, buffer: &[u8], key: Range<usize>, value: &[u8]) {
        let head = head_within(buffer, key.start, key.end);
        self.emit_headed(head, &buffer[key], value);
    }

    /// Emits pairs of one value whose keys are these ranges of `buffer`, start and end. The same as
    /// [`Emitter::emit_within`] for each of them, only faster for many.
    #[inline]
    pub fn emit_each(&mut self, buffer: &[u8], mut keys: &[[u32; 2]], value: &[u8]) {
        while !keys.is_empty() {
            if let Some(bytes) = J::COMBINED_VALUE_BYTES
                && let Mode::Combine(buffers) = &mut self.mode
            {
                assert_eq!(value.len(), bytes, "{ONE_LENGTH}");
                let job = self.job;
                let combine = |total: &mut [u8], value: &[u8]| job.combine(total, value);
                let taken = buffers.table.upsert_each(buffer, keys, value, combine);
                buffers.table_pairs += taken as u64;
                keys = &keys[taken..];
            }
            // Makes room for the key that found the table full.
            let Some((&[start, end], rest)) = keys.split_first() else { return };
            self.emit_within(buffer, start as usize..end as usize, value);
            keys = rest;
        }
    }

    /// Emits a pair whose key is these parts, one after the other.
    pub fn emit_joined(&mut self, parts: &[&[u8]], value: &[u8]) {
        let mut key = std::mem::take(&mut self.joined);
        key.clear();
        for part in parts {
            key.extend_from_slice(part);
        }
        self.emit(&key, value);
        self.joined = key;
    }

    /// Sets the input size in bytes, as an estimate of the size of the pairs.
    pub(crate) fn expect(&mut self, bytes: u64) {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        if let Mode::Combine(buffers) | Mode::Append(buffers) = &mut self.mode {
            buffers.pairs.expect(bytes.saturating_add(bytes / 8));
        }
    }

    /// Adds to a counter of the job's own.
    pub fn count(&mut self, name: &str, amount: u64) {
        self.counters.count(name, amount);
    }

    /// Sets the current record, which a panic is attributed to, and reports progress.
    #[inline]
    pub fn set_position(&mut self, offset: u64, number: u64) {
        self.position = (offset, number);
        if let Some(progress) = self.progress {
            progress.report_record_progress();
        }
    }

    /// Maps one record. While scanning for bad records, a panic is recorded and all further output is
    /// discarded, because the attempt has failed. Otherwise the panic propagates.
    #[inline]
    pub(crate) fn map_record(&mut self, place: (u64, u64), map: impl FnOnce(&mut Self)) {
        self.set_position(place.0, place.1);
        if self.bad_records.is_some() { self.map_catching_panic(map) } else { map(self) }
    }

    fn map_catching_panic(&mut self, map: impl FnOnce(&mut Self)) {
        if self.bad_records.as_ref().is_some_and(BadRecords::is_full) {
            return;
        }
        let Err(payload) = catch_unwind(AssertUnwindSafe(|| map(self))) else { return };
        if self.sealing {
            // The current record only triggered the spill.
            resume_unwind(payload);
        }
        self.discard();
        if let Some(bad_records) = &mut self.bad_records {
            bad_records.note(self.position, &*payload);
        }
    }

    #[inline]
    fn emit_headed(&mut self, head: Head, key: &[u8], value: &[u8]) {
        if let Some(bytes) = J::COMBINED_VALUE_BYTES {
            assert_eq!(value.len(), bytes, "{ONE_LENGTH}");
            if let Mode::Combine(buffers) = &mut self.mode {
                buffers.table_pairs += 1;
                let job = self.job;
                let combine = |total: &mut [u8], value: &[u8]| job.combine(total, value);
                if buffers.table.upsert(head, key, value, combine) == Upsert::Full {
                    buffers.table_pairs -= 1;
                    self.make_room_in_table(head, key, value);
                }
                return;
            }
        }
        match &mut self.mode {
            Mode::Append(buffers) => {
                self.counters.map_pairs_out += 1;
                let partition = buffers.partitions.of(self.job, key);
                if !buffers.append(partition, key, value) {
                    self.make_room(partition, key, value);
                }
            }
            Mode::Write(sink) => {
                self.counters.map_pairs_out += 1;
                self.job.write_pair(key, value, sink);
            }
            Mode::Sample(keys) => keys.push(key[..key.len().min(SAMPLED_KEY_BYTES)].to_vec()),
            Mode::Combine(_) | Mode::Discard(_) => {}
        }
    }

    /// The part file of a job without reduce tasks, for records that are no pairs.
    pub fn sink(&mut self) -> Option<&mut Sink> {
        match &mut self.mode {
            Mode::Write(sink) => Some(sink),
            Mode::Discard(sink) => sink.as_mut(),
            _ => None,
        }
    }

    #[cold]
    fn make_room(&mut self, partition: u32, key: &[u8], value: &[u8]) {
        self.seal();
        // An empty buffer takes any pair that there is memory for.
        if let Mode::Append(buffers) = &mut self.mode
            && !buffers.append(partition, key, value)
        {
            self.fail(no_memory(key, value));
        }
    }

    #[cold]
    fn make_room_in_table(&mut self, head: Head, key: &[u8], value: &[u8]) {
        let Mode::Combine(buffers) = &mut self.mode else { return };
        if buffers.combines_little() {
            self.seal();
            self.mode = match std::mem::replace(&mut self.mode, Mode::Discard(None)) {
                Mode::Combine(buffers) => Mode::Append(buffers),
                failed => failed,
            };
        } else if buffers.needs_largest_table() || !buffers.grow_table(key) {
            let size = buffers.largest_table();
            self.seal();
            if let Mode::Combine(buffers) = &mut self.mode {
                buffers.table.allocate(size);
                // An empty table takes any key that there is memory for.
                if !buffers.grow_table(key) {
                    self.fail(no_memory(key, value));
                }
            }
        }
        self.emit_headed(head, key, value);
    }

    /// Turns what is buffered into runs.
    fn seal(&mut self) {
        self.with_buffers(|job, buffers, counters| buffers.seal(job, counters));
    }

    /// At the end of a task whose output other processes fetch: combines adjacent runs again, up to the
    /// given number at a time, if there are several and the combiner has reduced their pairs.
    pub(crate) fn combine_again(&mut self, fan_in: usize) {
        if self.job.combines_runs() {
            self.seal();
            self.with_buffers(|job, buffers, counters| {
                buffers.combine_again(job, counters, fan_in)
            });
        }
    }

    /// Runs an operation that turns the buffers into runs, if this mode has buffers.
    fn with_buffers(
        &mut self,
        make: impl FnOnce(&J, &mut MapBuffers<'t>, &mut Counters) -> Result<(), JobError>,
    ) {
        let (Mode::Combine(buffers) | Mode::Append(buffers)) = &mut self.mode else { return };
        self.sealing = true;
        let made = make(self.job, buffers, &mut self.counters);
        self.sealing = false;
        if let Err(failure) = made {
            self.fail(failure);
        }
    }

    /// Whether creating a run was started and has not returned.
    pub(crate) fn is_sealing(&self) -> bool {
        self.sealing
    }

    fn fail(&mut self, failure: JobError) {
        self.failure.get_or_insert(failure);
        self.discard();
    }

    fn discard(&mut self) {
        self.mode = match std::mem::replace(&mut self.mode, Mode::Discard(None)) {
            Mode::Write(sink) => Mode::Discard(Some(sink)),
            Mode::Discard(sink) => Mode::Discard(sink),
            _ => Mode::Discard(None),
        };
    }

    /// Fails if a run could not be kept.
    pub fn check(&mut self) -> Result<(), JobError> {
        if let Some(sink) = self.sink() {
            sink.check()?;
        }
        self.failure.take().map_or(Ok(()), Err)
    }

    /// The part file and the counts.
    pub(crate) fn into_sink(self) -> (Option<Sink>, Counters) {
        match self.mode {
            Mode::Write(sink) => (Some(sink), self.counters),
            _ => (None, self.counters),
        }
    }

    /// The runs, in emit order, and the counts.
    pub(crate) fn finish(mut self) -> Result<(Vec<Run>, Counters), JobError> {
        self.seal();
        self.check()?;
        let (Mode::Combine(buffers) | Mode::Append(buffers)) = self.mode else {
            return Ok((Vec::new(), self.counters));
        };
        self.counters.combined_pairs_out += buffers.pairs_in_runs();
        Ok((buffers.into_runs(), self.counters))
    }

    /// The sampled keys.
    pub(crate) fn into_samples(self) -> Vec<Vec<u8>> {
        match self.mode {
            Mode::Sample(keys) => keys,
            _ => Vec::new(),
        }
    }
}
