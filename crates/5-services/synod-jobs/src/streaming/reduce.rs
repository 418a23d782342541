//! Reduce tasks and combiners: a partition in its order goes through the reducer.

use super::aggregate::{AggregateError, Aggregator};
use super::child::FeedResult;
use super::child::pump::TakePair;
use super::job::{PairEncoder, Streaming};
use super::settings::TaskFunction;
use super::skip;
use super::stage::Stage;
use crate::combine::PairSink;
use crate::error::JobError;
use crate::reduce_input::ReduceInput;
use crate::sink::Sink;
use crate::task::TaskContext;

/// Formatted pairs are handed over in pieces of this size.
const CHUNK_BYTES: usize = 256 << 10;
/// The number of pairs between checks for write errors.
const PAIRS_PER_CHECK: u64 = 1 << 10;

/// Reduces a partition.
pub fn run(
    job: &Streaming,
    task: &TaskContext<'_>,
    input: &mut ReduceInput<'_, Streaming>,
    out: &mut Sink,
) -> Result<(), JobError> {
    match &job.settings.reducer {
        TaskFunction::Identity => pass_on(job, input, out),
        TaskFunction::Aggregate => aggregate(job, input, &mut |key, _, aggregator| {
            let report = aggregator.report();
            job.reduce_lines.write(key, report.as_bytes(), out);
            out.check()
        }),
        TaskFunction::Command(arguments) => {
            let command = ("reducer", arguments.as_slice(), &job.settings.reduce);
            let mut stage = Stage::new(job, task, command, None)?;
            let skipping = job.settings.skipping.filter(|skipping| {
                skipping.most_groups > 0 && task.attempt >= skipping.from_attempt.min(1)
            });
            match skipping {
                Some(skipping) => skip::reduce(job, &mut stage, task, skipping, input, out)?,
                None => run_command(job, &mut stage, input, out)?,
            }
            stage.count(&mut |name, amount| out.count(name, amount));
            Ok(())
        }
    }
}

fn pass_on(
    job: &Streaming,
    input: &mut ReduceInput<'_, Streaming>,
    out: &mut Sink,
) -> Result<(), JobError> {
    let mut pairs = 0u64;
    while let Some((key, value)) = input.next_pair()? {
        let (key, value) = job.real(key, value);
        job.reduce_lines.write(key, value, out);
        pairs += 1;
        if pairs.is_multiple_of(PAIRS_PER_CHECK) {
            out.check()?;
        }
    }
    Ok(())
}

fn run_command(
    job: &Streaming,
    stage: &mut Stage<'_>,
    input: &mut ReduceInput<'_, Streaming>,
    out: &mut Sink,
) -> Result<(), JobError> {
    let first = input.next_pair()?.map(|(key, value)| {
        let (key, value) = job.real(key, value);
        (key.to_vec(), value.to_vec())
    });
    // Hadoop starts a reducer that has no input, and drops what it prints.
    let drops = first.is_none() && job.settings.compatible;
    let mut taken = 0u64;
    let mut take = |key: &[u8], value: &[u8]| {
        if drops {
            return Ok(());
        }
        job.reduce_lines.write(key, value, out);
        taken += 1;
        if taken.is_multiple_of(PAIRS_PER_CHECK) { out.check() } else { Ok(()) }
    };
    feed_pairs(job, stage, first, input, &mut take)
}

/// Key and value.
type OwnedPair = (Vec<u8>, Vec<u8>);

/// Runs the stage's command over `first` and all the other pairs.
fn feed_pairs(
    job: &Streaming,
    stage: &mut Stage<'_>,
    first: Option<OwnedPair>,
    input: &mut ReduceInput<'_, Streaming>,
    take: &mut TakePair<'_>,
) -> Result<(), JobError> {
    let writer = job.pair_writer();
    let mut chunk = Vec::with_capacity(CHUNK_BYTES * 2);
    if let Some((key, value)) = first {
        writer.put(&key, &value, &mut chunk);
    }
    let mut command = stage.start()?;
    let (mut offered, mut closed) = (0, false);
    let fed = (|| {
        loop {
            let pair = input.next_pair()?;
            if let Some((key, value)) = pair {
                let (key, value) = job.real(key, value);
                writer.put(key, value, &mut chunk);
            }
            if chunk.len() >= CHUNK_BYTES || pair.is_none() {
                offered += chunk.len() as u64;
                if command.feed(&chunk, take)? == FeedResult::Closed {
                    closed = true;
                }
                chunk.clear();
                // The command has stopped reading. The amount left decides whether that is a failure.
                let known = offered > super::stage::HADOOP_BUFFER_BYTES;
                if pair.is_none() || (closed && known && job.settings.unread_is_failure) {
                    return Ok(());
                }
            }
        }
    })();
    let ended = fed.and_then(|()| command.finish(take));
    let outcome = ended.map_err(|error| stage.located(error))?;
    stage.check_outcome(outcome, closed, offered)
}

/// Combines one partition of a run.
pub fn combine(
    job: &Streaming,
    task: &TaskContext<'_>,
    input: &mut ReduceInput<'_, Streaming>,
    out: &mut PairSink<'_>,
) -> Result<(), JobError> {
    let mut encoder = PairEncoder::default();
    match &job.settings.combiner {
        Some(TaskFunction::Command(arguments)) => {
            let command = ("combiner", arguments.as_slice(), &job.settings.reduce);
            let mut stage = Stage::new(job, task, command, None)?;
            let Some((partition_key, value)) = input.next_pair()? else { return Ok(()) };
            let partition_key = partition_key.to_vec();
            let (key, value) = job.real(&partition_key, value);
            let first = Some((key.to_vec(), value.to_vec()));
            let mut take =
                |key: &[u8], value: &[u8]| encoder.push(job, &partition_key, (key, value), out);
            feed_pairs(job, &mut stage, first, input, &mut take)?;
            stage.count(&mut |name, amount| out.count(name, amount));
            Ok(())
        }
        Some(TaskFunction::Aggregate) => {
            aggregate(job, input, &mut |_, (partition_key, key), aggregator| {
                let mut pushed = Ok(());
                aggregator.combined(&mut |value| {
                    if pushed.is_ok() {
                        pushed = encoder.push(job, partition_key, (key, value), out);
                    }
                });
                pushed
            })
        }
        Some(TaskFunction::Identity) | None => {
            while let Some((key, value)) = input.next_pair()? {
                out.push(key, value)?;
            }
            Ok(())
        }
    }
}

/// What [`aggregate`] hands on of a group: the key without its prefix, the engine's key and the real
/// one, and the aggregator.
type TakeGroup<'t> = dyn FnMut(&[u8], (&[u8], &[u8]), &Aggregator) -> Result<(), JobError> + 't;

/// Aggregates group by group.
fn aggregate(
    job: &Streaming,
    input: &mut ReduceInput<'_, Streaming>,
    take: &mut TakeGroup<'_>,
) -> Result<(), JobError> {
    let bad = |error: AggregateError| JobError::Task {
        message: format!("-reducer aggregate: {error}"),
        permanent: true,
        bad_record: None,
    };
    let (mut partition_key, mut group) = (Vec::new(), Vec::new());
    let mut current: Option<Aggregator> = None;
    while let Some((engine_key, engine_value)) = input.next_pair()? {
        let (key, value) = job.real(engine_key, engine_value);
        // A comparator may call keys equal that are not; each has an aggregate of its own.
        if current.is_none() || key != group {
            if let Some(aggregator) = current.take() {
                take(name_of(&group), (&partition_key, &group), &aggregator)?;
            }
            let (aggregator, _) =
                Aggregator::for_key(key, job.settings.most_unique).map_err(bad)?;
            current = Some(aggregator);
            partition_key.clear();
            partition_key.extend_from_slice(engine_key);
            group.clear();
            group.extend_from_slice(key);
        }
        if let Some(aggregator) = &mut current {
            aggregator.add_value(value).map_err(bad)?;
        }
    }
    match current {
        Some(aggregator) => take(name_of(&group), (&partition_key, &group), &aggregator),
        None => Ok(()),
    }
}

/// The part of an aggregated key behind its prefix.
fn name_of(key: &[u8]) -> &[u8] {
    memchr::memchr(b':', key).map_or(key, |at| &key[at + 1..])
}
