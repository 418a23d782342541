//! Makes the plan of a job: freezes its inputs, cuts them into splits, finds the cut points of a total order.
//!
//! What appears in the output (the number of partitions and their cut points) depends only on the inputs and
//! the spec, never on how many slots there are.

use crate::csv;
use crate::error::JobError;
use crate::framing::{Framing, InputFormat};
use crate::input::codec::Codec;
use crate::input::source::Source;
use crate::input::{InputFile, check_name};
use crate::job::Job;
use crate::job_plan::{is_empty_compressed, is_seekable};
use crate::progress::Progress;
use crate::reader::SplitReader;
use crate::sample::{Sampled, cut_points};
use crate::spec::{BYTES_PER_REDUCE, DEFAULT_SPLIT_BYTES, JobSpec};
use crate::split_size::{AutoSplits, MAX_SECTIONS};
use crate::stores::Stores;

pub use crate::job_plan::{JobPlan, Split};

/// The size of the splits that balance the load of a job with a combiner.
const COMBINED_SPLIT_BYTES: u64 = 32 << 20;
/// A remainder up to this fraction of the split size joins the last split, like Hadoop's `SPLIT_SLOP`.
const SPLIT_SLOP: u64 = 10;
const MAX_AUTO_REDUCES: u64 = 2_000;
/// How many files have their first block decompressed during planning, at about 50 ms each. If a later file
/// holds UTF-16, its first task reports that.
const MAX_SNIFFED_FILES: usize = 200;

/// Plans a job for a number of slots. It reports progress and can be cancelled.
pub fn plan<J: Job>(
    job: &J,
    spec: &JobSpec,
    slots: u32,
    stores: &Stores,
    progress: &Progress,
) -> Result<JobPlan, JobError> {
    let stores = &stores.with_options(job.read_options());
    plan_with(job, spec, AutoSplits::new(slots), stores, progress, |_| Ok(()))
}

/// Plans a local job. With a combiner, one task maps many splits into one table, so splits are nearly free
/// and small ones balance the load.
pub(crate) fn plan_for_process<J: Job>(
    job: &J,
    spec: &JobSpec,
    slots: u32,
    stores: &Stores,
    progress: &Progress,
) -> Result<JobPlan, JobError> {
    let usual_bytes = match J::COMBINED_VALUE_BYTES {
        Some(_) => COMBINED_SPLIT_BYTES,
        None => DEFAULT_SPLIT_BYTES,
    };
    let auto = AutoSplits { usual_bytes, ..AutoSplits::new(slots) };
    plan_with(job, spec, auto, stores, progress, |_| Ok(()))
}

/// Plans a cluster job. Records are JSON, so every file name must be valid UTF-8.
pub(crate) fn plan_for_records<J: Job>(
    job: &J,
    spec: &JobSpec,
    slots: u32,
    stores: &Stores,
    progress: &Progress,
) -> Result<JobPlan, JobError> {
    let check = |inputs: &[InputFile]| inputs.iter().try_for_each(|input| check_name(&input.path));
    let stores = &stores.with_options(job.read_options());
    plan_with(job, spec, cluster_splits::<J>(slots), stores, progress, check)
}

/// On a cluster each split has its own combine table, so every further split sorts, sends and merges the
/// frequent keys once more.
fn cluster_splits<J: Job>(slots: u32) -> AutoSplits {
    let auto = AutoSplits::new(slots);
    match J::COMBINED_VALUE_BYTES {
        Some(_) => AutoSplits { min_balancing_bytes: COMBINED_SPLIT_BYTES, ..auto },
        None => auto,
    }
}

/// `check` is asked as soon as the inputs are known, before any of them is read.
fn plan_with<J: Job>(
    job: &J,
    spec: &JobSpec,
    auto: AutoSplits,
    stores: &Stores,
    progress: &Progress,
    check: impl Fn(&[InputFile]) -> Result<(), JobError>,
) -> Result<JobPlan, JobError> {
    spec.check()?;
    if spec.reduces == Some(0) && !J::WRITES_PAIRS {
        let what = format!("job `{}` needs at least one reduce task", spec.job);
        return Err(JobError::BadSpec { what });
    }
    let format = stores.format_of(&spec.inputs, &spec.format)?;
    let mut inputs = stores.expand(&spec.inputs, &format, progress)?;
    check(&inputs)?;
    job.check_inputs(&inputs)?;
    let total: u64 = inputs.iter().map(|input| input.bytes).sum();
    let by_bounds = || spec.split_bounds.size(total, spec.reduces, auto);
    let split_bytes = spec.split_bytes.unwrap_or_else(by_bounds);
    let max_record_bytes = spec.max_record();
    sniff_bzip2_files(&mut inputs, &format, split_bytes, stores, progress)?;
    let splits = match format.lines_per_split {
        Some(records) => {
            let bounds = (records, max_record_bytes);
            cut_by_records(&inputs, &format, bounds, stores, progress)?
        }
        None => cut(&inputs, &format, split_bytes),
    };
    let splits = match job.csv_separator() {
        Some(separator) if format.framing.is_by_lines() => {
            let inputs = csv::Inputs { files: &inputs, format: &format, stores, progress };
            inputs.align(splits, separator)?
        }
        _ => splits,
    };
    let reduces = spec.reduces.unwrap_or_else(|| auto_reduces(total, splits.len() as u64));
    let cuts = if job.total_order() && reduces > 1 {
        let sampled =
            Sampled { stores, inputs: &inputs, format: &format, max_record_bytes, progress };
        cut_points(job, sampled, reduces)?
    } else {
        Vec::new()
    };
    let table_seed = spec.table_seed;
    let mut plan = JobPlan { inputs, splits, format, reduces, cuts, max_record_bytes, table_seed };
    if reduces == 0 {
        plan.cuts = job.task_parameters(&plan, stores, progress)?;
    }
    Ok(plan)
}

/// Finds the bzip2 files that hold UTF-16 text, which are unsplittable. Other files are detected when they
/// are listed.
fn sniff_bzip2_files(
    inputs: &mut [InputFile],
    format: &InputFormat,
    split_bytes: u64,
    stores: &Stores,
    progress: &Progress,
) -> Result<(), JobError> {
    let is_cut = |input: &InputFile| {
        input.codec.is_some() && is_splittable(input, format) && input.bytes > split_bytes
    };
    if !format.decodes() {
        return Ok(());
    }
    for input in inputs.iter_mut().filter(|input| is_cut(input)).take(MAX_SNIFFED_FILES) {
        progress.step()?;
        input.whole = Source::contains_utf16(stores.of(&input.path)?, input, format)?;
    }
    Ok(())
}

/// The default number of reduces for this input size, limited because every map output has one section per
/// reduce.
fn auto_reduces(total: u64, splits: u64) -> u32 {
    let by_sections = MAX_SECTIONS / splits.max(1);
    let reduces = total.div_ceil(BYTES_PER_REDUCE).min(MAX_AUTO_REDUCES).min(by_sections).max(1);
    u32::try_from(reduces).unwrap_or(1)
}

/// Whether several tasks can share a file: also one of bzip2, at its blocks, if it has lines. Other records
/// need to know what stands before the block.
fn is_splittable(input: &InputFile, format: &InputFormat) -> bool {
    let by_lines = format.framing.is_by_lines();
    is_seekable(input, format) || (input.codec == Some(Codec::Bz2) && !input.whole && by_lines)
}

/// Cuts files into splits of equal size; the last one of a file is what is left, and up to a tenth longer
/// than the others, as Hadoop cuts them (`FileInputFormat`).
fn cut(inputs: &[InputFile], format: &InputFormat, split_bytes: u64) -> Vec<Split> {
    let mut splits = Vec::new();
    for (index, input) in inputs.iter().enumerate() {
        let size = if is_splittable(input, format) { split_bytes } else { u64::MAX };
        // With fixed-length records, splits start at a record boundary.
        let size = match format.framing {
            Framing::Fixed(length) if size < u64::MAX => {
                size.next_multiple_of(u64::from(length.max(1)))
            }
            _ => size,
        };
        if input.bytes == 0 && (format.tasks_for_empty_files || is_empty_compressed(input, format))
        {
            splits.push(Split { input: index, start: 0, end: 0 });
        }
        let mut start = 0;
        while start < input.bytes {
            let left = input.bytes - start;
            let end = if left <= size.saturating_add(size / SPLIT_SLOP) {
                input.bytes
            } else {
                start + size
            };
            splits.push(Split { input: index, start, end });
            start = end;
        }
    }
    splits
}

/// Cuts files into splits of so many records.
fn cut_by_records(
    inputs: &[InputFile],
    format: &InputFormat,
    (records, max_record_bytes): (u64, u64),
    stores: &Stores,
    progress: &Progress,
) -> Result<Vec<Split>, JobError> {
    let mut splits = Vec::new();
    for (index, input) in inputs.iter().enumerate() {
        if !is_seekable(input, format) || is_empty_compressed(input, format) {
            splits.extend(
                cut(std::slice::from_ref(input), format, u64::MAX)
                    .into_iter()
                    .map(|split| Split { input: index, ..split }),
            );
            continue;
        }
        let store = stores.of(&input.path)?;
        let bounds = (0, input.bytes);
        let mut reader = SplitReader::open(store, input, format, bounds, max_record_bytes)?;
        let (mut start, mut held) = (0, 0);
        while let Some(lines) = reader.next_block()? {
            progress.step()?;
            if reader.is_one_stream() {
                break;
            }
            let bytes = reader.bytes();
            let mut at = 0;
            while at < bytes.len() {
                let found = format.framing.next(bytes, at, true).ok().flatten();
                at = found.map_or(bytes.len(), |found| found.next);
                held += 1;
                if held == records.max(1) {
                    let end = lines.offset + at as u64;
                    splits.push(Split { input: index, start, end });
                    (start, held) = (end, 0);
                }
            }
        }
        if start < input.bytes {
            splits.push(Split { input: index, start, end: input.bytes });
        }
    }
    Ok(splits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builtin::sort::Sort;
    use crate::builtin::wordcount::WordCount;
    use crate::split_size::SPLITS_PER_SLOT;

    #[test]
    fn in_one_process_much_input_is_split_alike_for_any_number_of_slots() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("in");
        let file = std::fs::File::create(&path).unwrap();
        let spec = JobSpec::new("wordcount", [path], folder.path().join("out"));
        let planned = |slots, (combines, plain): (u64, u64)| {
            let (stores, progress) = (Stores::local(), Progress::new());
            let of_words = plan_for_process(&WordCount, &spec, slots, &stores, &progress).unwrap();
            let of_lines = plan_for_process(
                &Sort::default(),
                &JobSpec { reduces: Some(1), ..spec.clone() },
                slots,
                &stores,
                &progress,
            )
            .unwrap();
            assert_eq!(of_words.splits.len() as u64, combines);
            assert_eq!(of_lines.splits.len() as u64, plain);
            of_words.reduces
        };
        file.set_len(4 << 30).unwrap();
        assert_eq!(planned(1, (128, 64)), planned(8, (128, 64)));
        // Small ones are no reason for more than there are to be.
        file.set_len(4 << 40).unwrap();
        assert_eq!(planned(1, (20_000, 20_000)), planned(8, (20_000, 20_000)));
    }

    #[test]
    fn on_a_cluster_a_combiner_gets_fewer_splits_but_one_for_every_slot() {
        for (mib, with_combiner) in [(12, 3), (100, 3), (200, 6), (400, 12)] {
            let total: u64 = mib << 20;
            let bounds = crate::split_size::SplitBounds::default();
            let count = |auto| total.div_ceil(bounds.size(total, None, auto));
            assert_eq!(count(cluster_splits::<WordCount>(3)), with_combiner, "{mib} MiB");
            assert_eq!(count(cluster_splits::<Sort>(3)), 12, "{mib} MiB");
        }
    }

    #[test]
    fn any_amount_of_input_is_planned_so_that_a_cluster_takes_it() {
        let spec = JobSpec::new("sort", ["in"], "out");
        for (gib, most_splits) in
            [(0, 1), (1, 64), (125, 2_000), (1 << 10, 16_384), (1 << 20, 20_000)]
        {
            for slots in [1, 8, 1_000] {
                let total: u64 = gib << 30;
                let size = spec.split_bounds.size(total, None, AutoSplits::new(slots));
                let splits = total.div_ceil(size).max(1);
                let reduces = u64::from(auto_reduces(total, splits));
                assert!(
                    splits <= most_splits.max(u64::from(slots) * SPLITS_PER_SLOT),
                    "{gib} GiB: {splits}"
                );
                assert!(
                    splits * reduces <= MAX_SECTIONS && reduces >= 1,
                    "{splits} times {reduces}"
                );
            }
        }
        assert_eq!(auto_reduces(1 << 30, 16), 16);
        assert_eq!(auto_reduces(1 << 40, 16_384), 244);
        assert_eq!(auto_reduces(1 << 40, 10_000_000), 1, "by lines, into very many splits");
    }

    #[test]
    fn a_rest_of_a_tenth_goes_with_the_split_before_it() {
        let sizes = |bytes| {
            let path = std::path::PathBuf::from("in");
            let input = InputFile {
                path,
                bytes,
                modified: (0, 0),
                codec: None,
                version: None,
                whole: false,
            };
            let splits = cut(&[input], &InputFormat::default(), 100);
            splits.iter().map(|split| split.end - split.start).collect::<Vec<_>>()
        };
        assert_eq!(sizes(200), [100, 100]);
        assert_eq!(sizes(210), [100, 110]);
        assert_eq!(sizes(211), [100, 100, 11]);
        assert_eq!(sizes(9), [9]);
    }
}
