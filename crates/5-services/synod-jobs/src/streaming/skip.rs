//! Skipping mode: finds and skips the records that a command fails on.
//!
//! Pipe buffering hides how far a failed command got. A retry therefore processes the input in windows,
//! with a new process for each, and buffers the output until the process succeeds. A failed window is
//! bisected down to single records. If the first half passes, the second is assumed to fail and is split at
//! once; if the first half fails, the second is tried together with all that follows. A bad record thus
//! costs about one process per halving. A command that counts processed records in Hadoop's
//! `SkippingTaskCounters` group locates it directly.
//!
//! Regardless of these assumptions, all output comes from processes that succeeded, and every skipped range
//! has failed on its own and is within the allowed size. Skipped records, or the first pair of a skipped
//! group, are saved by `quarantine.rs`, and their number is limited.

use super::child::FeedResult;
use super::child::pump::TakePair;
use super::feeder::{Feeder, complete};
use super::job::{PairEncoder, Streaming};
use super::report::CounterGroups;
use super::settings::Skipping;
use super::stage::Stage;
use crate::emit::Emitter;
use crate::error::JobError;
use crate::map_input::MapInput;
use crate::quarantine::{BAD_GROUPS, Quarantine, SkippedRecord, reason};
use crate::reduce_input::ReduceInput;
use crate::sink::Sink;
use crate::task::TaskContext;
use std::path::Path;

/// Input of a window of groups, and the most that one group may have.
const WINDOW_BYTES: usize = 4 << 20;
const LARGEST_GROUP_BYTES: usize = 256 << 20;
/// What a command may print for one window.
const MAX_HELD_BYTES: usize = 256 << 20;

const GROUP: &str = "SkippingTaskCounters";

/// Input of a window: what a command reads, and where in it each record begins.
#[derive(Default)]
struct Window {
    bytes: Vec<u8>,
    starts: Vec<usize>,
    /// For the file of skipped records: an offset each.
    offsets: Vec<u64>,
}

impl Window {
    fn len(&self) -> usize {
        self.starts.len()
    }

    fn range(&self, from: usize, to: usize) -> &[u8] {
        let end = self.starts.get(to).copied().unwrap_or(self.bytes.len());
        &self.bytes[self.starts[from]..end]
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.starts.clear();
        self.offsets.clear();
    }
}

/// Pairs that were printed and not yet handed on.
#[derive(Default)]
struct BufferedPairs {
    bytes: Vec<u8>,
    /// Ends of key and value in turn.
    ends: Vec<usize>,
}

impl BufferedPairs {
    fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), JobError> {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
        self.bytes.extend_from_slice(value);
        self.ends.push(self.bytes.len());
        if self.bytes.len() > MAX_HELD_BYTES {
            return Err(JobError::Task {
                message: format!(
                    "cannot skip bad records: the output for one batch of records exceeds the \
                     limit of {MAX_HELD_BYTES} bytes"
                ),
                permanent: true,
                bad_record: None,
            });
        }
        Ok(())
    }

    fn forward(&mut self, take: &mut TakePair<'_>) -> Result<(), JobError> {
        let mut start = 0;
        for ends in self.ends.as_chunks::<2>().0 {
            take(&self.bytes[start..ends[0]], &self.bytes[ends[0]..ends[1]])?;
            start = ends[1];
        }
        self.clear();
        Ok(())
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }
}

/// Records of a window that are given to one process.
struct Part {
    from: usize,
    to: usize,
    /// Whether it is the first half of a part that has failed, and the second one is what comes next.
    is_first: bool,
    /// Whether the rest of a failed part has passed, so that this part must contain the cause.
    must_fail: bool,
}

impl Part {
    fn new(from: usize, to: usize) -> Part {
        Part { from, to, is_first: false, must_fail: false }
    }

    fn len(&self) -> usize {
        self.to - self.from
    }

    /// The second half, then the first: the order in which they are pushed on the stack.
    fn halves(&self) -> [Part; 2] {
        let middle = self.from + self.len() / 2;
        let first = Part { is_first: true, ..Part::new(self.from, middle) };
        [Part::new(middle, self.to), first]
    }

    /// What comes behind the record that it failed on, that record, and what comes before.
    fn around(&self, record: usize) -> [Part; 3] {
        let bad = self.from + record;
        let alone = Part { must_fail: true, ..Part::new(bad, bad + 1) };
        [Part::new(bad + 1, self.to), alone, Part::new(self.from, bad)]
    }
}

/// After a first half has failed, nothing is known about the second, so it is merged with what follows.
fn join_rest(parts: &mut Vec<Part>) {
    if let [.., next, second] = &mut parts[..]
        && !next.must_fail
    {
        next.from = second.from;
        parts.pop();
    }
}

/// Runs windows and keeps account of what was left out.
struct Search<'s, 'a> {
    stage: &'s mut Stage<'a>,
    task: &'s TaskContext<'s>,
    counted_by: &'static str,
    /// How many records may be skipped together with a bad one.
    max_skip_range: u64,
    limit: u64,
    skipped: u64,
    counters: CounterGroups,
    /// The input, if there is one.
    file: Option<&'s Path>,
    quarantine: Quarantine<'s>,
}

/// Maps a split, leaving out what the mapper fails on.
pub fn map(
    job: &Streaming,
    stage: &mut Stage<'_>,
    task: &TaskContext<'_>,
    skipping: Skipping,
    input: &mut MapInput<'_>,
    out: &mut Emitter<'_, Streaming>,
) -> Result<(), JobError> {
    let file = input.range().file;
    let mut search =
        Search::new(stage, task, "MapProcessedRecords", &skipping, skipping.most_records);
    search.file = Some(file);
    let mut feeder = Feeder::new(&job.settings);
    let mut encoder = PairEncoder::default();
    let mut window = Window::default();
    while let Some(block) = input.next_block()? {
        window.clear();
        for record in complete(&job.settings, block) {
            window.starts.push(window.bytes.len());
            window.offsets.push(record.offset);
            feeder.bytes_of(record, &mut window.bytes);
        }
        let mut take = |key: &[u8], value: &[u8]| {
            encoder.emit(job, task.reduces, (key, value), out);
            Ok(())
        };
        search.work(&window, &mut take)?;
        out.check()?;
    }
    let (skipped, counters) = (search.skipped, std::mem::take(&mut search.counters));
    count(&counters, &mut |name, amount| out.count(name, amount));
    if skipped > 0 {
        out.count("bad_records_skipped", skipped);
    }
    Ok(())
}

/// Reduces a partition, leaving out the groups that the reducer fails on.
pub fn reduce(
    job: &Streaming,
    stage: &mut Stage<'_>,
    task: &TaskContext<'_>,
    skipping: Skipping,
    input: &mut ReduceInput<'_, Streaming>,
    out: &mut Sink,
) -> Result<(), JobError> {
    let mut search =
        Search::new(stage, task, "ReduceProcessedGroups", &skipping, skipping.most_groups);
    let writer = job.pair_writer();
    let mut window = Window::default();
    let mut group = Vec::new();
    let mut groups = 0;
    loop {
        let pair = input.next_pair()?;
        let is_new = pair.is_some_and(|(key, _)| groups == 0 || key != group);
        if pair.is_none() || (is_new && window.bytes.len() >= WINDOW_BYTES) {
            let mut take = |key: &[u8], value: &[u8]| {
                job.reduce_lines.write(key, value, out);
                Ok(())
            };
            search.work(&window, &mut take)?;
            out.check()?;
            window.clear();
        }
        let Some((key, value)) = pair else { break };
        if is_new {
            window.starts.push(window.bytes.len());
            window.offsets.push(groups);
            group.clear();
            group.extend_from_slice(key);
            groups += 1;
        }
        let (key, value) = job.real(key, value);
        writer.put(key, value, &mut window.bytes);
        if window.bytes.len() > LARGEST_GROUP_BYTES {
            return Err(stage.located(JobError::Task {
                message: "cannot skip bad groups: a group is too large".to_owned(),
                permanent: true,
                bad_record: None,
            }));
        }
    }
    let (skipped, counters) = (search.skipped, std::mem::take(&mut search.counters));
    count(&counters, &mut |name, amount| out.count(name, amount));
    if skipped > 0 {
        out.count(BAD_GROUPS, skipped);
    }
    Ok(())
}

fn count(counters: &CounterGroups, count: &mut dyn FnMut(&str, u64)) {
    for ((group, name), amount) in counters {
        let sign = if *amount < 0 { ",-" } else { "" };
        count(&format!("{group},{name}{sign}"), amount.unsigned_abs());
    }
}

impl<'s, 'a> Search<'s, 'a> {
    fn new(
        stage: &'s mut Stage<'a>,
        task: &'s TaskContext<'s>,
        counted_by: &'static str,
        skipping: &Skipping,
        max_skip_range: u64,
    ) -> Search<'s, 'a> {
        Search {
            stage,
            task,
            counted_by,
            max_skip_range,
            limit: skipping.limit,
            skipped: 0,
            counters: CounterGroups::new(),
            file: None,
            quarantine: Quarantine::new(task, task.number),
        }
    }

    /// Runs the command over a window, and over parts of it if it fails.
    fn work(&mut self, window: &Window, take: &mut TakePair<'_>) -> Result<(), JobError> {
        // Parts that are still to be done, the first on top.
        let mut parts = vec![Part::new(0, window.len())];
        while let Some(part) = parts.pop() {
            self.task.progress.check_cancelled()?;
            if part.must_fail && !self.is_small(&part) {
                parts.extend(part.halves());
                continue;
            }
            let mut held = BufferedPairs::default();
            let ran = match part.len() {
                0 => Ok(CounterGroups::new()),
                _ => self.run(window.range(part.from, part.to), &mut held),
            };
            match ran {
                Ok(counters) => {
                    held.forward(take)?;
                    self.add(counters);
                    // The enclosing part failed, so its remainder should fail.
                    if let Some(rest) = parts.last_mut().filter(|_| part.is_first) {
                        rest.must_fail = true;
                    }
                }
                Err((failure, _)) if failure.is_permanent() => return Err(failure),
                // This failure was not caused by a record.
                Err((failure @ JobError::NotStarted { .. }, _)) => return Err(failure),
                Err((failure, counters)) => {
                    if part.is_first {
                        join_rest(&mut parts);
                    }
                    if self.is_small(&part) {
                        self.skip_bad(window, (part.from, part.to), &failure)?;
                        continue;
                    }
                    match self.processed(&counters, &part) {
                        Some(count) => parts.extend(part.around(count)),
                        None => parts.extend(part.halves()),
                    }
                }
            }
        }
        Ok(())
    }

    /// Whether a part is left out as it is if it fails.
    fn is_small(&self, part: &Part) -> bool {
        part.len() as u64 <= self.max_skip_range.max(1)
    }

    fn add(&mut self, counters: CounterGroups) {
        for (name, amount) in counters {
            let sum = self.counters.entry(name).or_insert(0);
            *sum = sum.saturating_add(amount);
        }
    }

    /// How many records of a part a program says that it has processed before it failed.
    fn processed(&self, counters: &CounterGroups, part: &Part) -> Option<usize> {
        let processed = counters.get(&(GROUP.to_owned(), self.counted_by.to_owned()))?;
        usize::try_from(*processed).ok().filter(|&count| count < part.len())
    }

    /// Runs a fresh process over some records. What it counted is for the caller, in either case.
    fn run(
        &mut self,
        bytes: &[u8],
        held: &mut BufferedPairs,
    ) -> Result<CounterGroups, (JobError, CounterGroups)> {
        let mut closed = false;
        let mut take = |key: &[u8], value: &[u8]| held.push(key, value);
        let ended = self.stage.start().and_then(|mut command| {
            closed = command.feed(bytes, &mut take)? == FeedResult::Closed;
            command.finish(&mut take)
        });
        let judged = ended
            .map_err(|error| self.stage.located(error))
            .and_then(|outcome| self.stage.check_outcome(outcome, closed, bytes.len() as u64));
        let counters = self.stage.reports.take_counters();
        match judged {
            Ok(()) => Ok(counters),
            Err(error) => Err((error, counters)),
        }
    }

    fn skip_bad(
        &mut self,
        window: &Window,
        (from, to): (usize, usize),
        failure: &JobError,
    ) -> Result<(), JobError> {
        self.skipped += (to - from) as u64;
        self.task.log.line(format!("[skipped after this failure: {failure}]").as_bytes());
        if self.skipped > self.limit {
            return Err(JobError::Task {
                message: format!(
                    "more than {} bad records in one task; the last failure: {failure}",
                    self.limit
                ),
                permanent: true,
                bad_record: None,
            });
        }
        let error = reason(&failure.to_string());
        for record in from..to {
            let line = window.range(record, record + 1);
            let first = line.split(|&byte| byte == b'\n').next().unwrap_or(line);
            let (file, place) = (self.file, window.offsets[record]);
            self.quarantine.keep(&SkippedRecord { file, place, error: &error, bytes: &[first] })?;
        }
        Ok(())
    }
}
