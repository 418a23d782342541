//! The options that the passes of k-means share.

use crate::named_job::JobOption;

/// The counter of passes that moved the centres.
pub(super) const ITERATIONS: &str = "iterations";

pub(super) const K: JobOption =
    JobOption::new("k", "N", "number of clusters; required unless `centres` is set");
pub(super) const SEED: JobOption =
    JobOption::new("seed", "N", "random seed for choosing the initial centers; default: 0");
pub(super) const SEPARATOR: JobOption = JobOption::new(
    "separator",
    "BYTES",
    "separator between numbers; default: ; or , or whitespace",
);
pub(super) const CENTRES: JobOption =
    JobOption::new("centres", "1,2;3,4", "initial cluster centers");
