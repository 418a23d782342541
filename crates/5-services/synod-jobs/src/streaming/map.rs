//! Map tasks: a split goes through the mapper.

use super::child::FeedResult;
use super::feeder::{Feeder, complete, with_pair};
use super::job::{PairEncoder, Streaming};
use super::settings::TaskFunction;
use super::skip;
use super::stage::{HADOOP_BUFFER_BYTES, Stage};
use crate::emit::Emitter;
use crate::error::JobError;
use crate::map_input::MapInput;
use crate::task::TaskContext;

/// Maps a split.
pub fn run(
    job: &Streaming,
    task: &TaskContext<'_>,
    input: &mut MapInput<'_>,
    out: &mut Emitter<'_, Streaming>,
) -> Result<(), JobError> {
    let TaskFunction::Command(arguments) = &job.settings.mapper else {
        return pass_on(job, task, input, out);
    };
    let command = ("mapper", arguments.as_slice(), &job.settings.map);
    let mut stage = Stage::new(job, task, command, Some(input.range()))?;
    let skipping = job.settings.skipping;
    // One failed attempt is enough to look for what it failed on.
    let mapped = match skipping.filter(|skipping| task.attempt >= skipping.from_attempt.min(1)) {
        Some(skipping) => skip::map(job, &mut stage, task, skipping, input, out),
        None => {
            let first = input.range().start;
            run_command(job, &mut stage, task, input, out).map_err(|error| match error {
                // The next attempt is to look for the record; here it is not known.
                JobError::Task { message, permanent: false, .. } if skipping.is_some() => {
                    JobError::Task { message, permanent: false, bad_record: Some(first) }
                }
                other => other,
            })
        }
    };
    mapped?;
    stage.count(&mut |name, amount| out.count(name, amount));
    Ok(())
}

/// Without a command: the pairs of the input are the pairs of the map.
fn pass_on(
    job: &Streaming,
    task: &TaskContext<'_>,
    input: &mut MapInput<'_>,
    out: &mut Emitter<'_, Streaming>,
) -> Result<(), JobError> {
    let mut encoder = PairEncoder::default();
    while let Some(block) = input.next_block()? {
        for record in complete(&job.settings, block) {
            with_pair(&job.settings, record, &mut |key, value| {
                encoder.emit(job, task.reduces, (key, value), out);
            });
        }
        out.check()?;
    }
    Ok(())
}

fn run_command(
    job: &Streaming,
    stage: &mut Stage<'_>,
    task: &TaskContext<'_>,
    input: &mut MapInput<'_>,
    out: &mut Emitter<'_, Streaming>,
) -> Result<(), JobError> {
    let mut encoder = PairEncoder::default();
    let mut taken = 0u64;
    let mut take = |key: &[u8], value: &[u8]| {
        encoder.emit(job, task.reduces, (key, value), out);
        taken += 1;
        if taken.is_multiple_of(1024) { out.check() } else { Ok(()) }
    };
    let mut feeder = Feeder::new(&job.settings);
    let mut command = stage.start()?;
    let (mut offered, mut closed) = (0, false);
    let fed = (|| {
        while let Some(block) = input.next_block()? {
            offered += block.bytes.len() as u64;
            if !closed && feeder.feed(block, &mut command, &mut take)? == FeedResult::Closed {
                closed = true;
            }
            if closed && offered > HADOOP_BUFFER_BYTES && job.settings.unread_is_failure {
                let enough = job.settings.enough_output;
                if enough.is_none_or(|enough| command.pairs() < enough) {
                    break;
                }
            }
        }
        Ok(())
    })();
    let ended = fed.and_then(|()| command.finish(&mut take));
    let outcome = ended.map_err(|error| stage.located(error))?;
    stage.check_outcome(outcome, closed, offered)
}

/// The key of a line as a mapper would print it.
pub fn key_of_line<'l>(line: &'l [u8], separator: &str, fields: usize) -> &'l [u8] {
    if separator.is_empty() {
        return line;
    }
    let mut found = memchr::memmem::find_iter(line, separator);
    match found.nth(fields.max(1) - 1) {
        Some(at) => &line[..at],
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_line_ends_at_the_nth_separator() {
        assert_eq!(key_of_line(b"a\tb\tc", "\t", 1), b"a");
        assert_eq!(key_of_line(b"a\tb\tc", "\t", 2), b"a\tb");
        assert_eq!(key_of_line(b"a\tb\tc", "\t", 3), b"a\tb\tc");
        assert_eq!(key_of_line(b"abc", "", 1), b"abc");
    }
}
