//! A worker's local job folders. Map outputs are kept while they may be needed, and logs while the job has
//! records.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use synod_jobs::cluster::JobId;
use synod_jobs::cluster::attempt::remove_output;
use synod_jobs::cluster::worker::ClaimedTask;
use synod_jobs::streaming::child::archive::make_writable;

use super::task_log::LOGS;
use super::threads::spawn;

/// The worker's folder for a job.
pub(super) fn folder_of(jobs: &Path, job: &JobId) -> PathBuf {
    jobs.join(job.to_string())
}

/// Removes a folder and all in it, on a thread of its own.
pub(super) fn remove_folder(path: PathBuf) {
    // What cannot be removed now is removed at the next start.
    drop(spawn(move || remove_all(&path)));
}

/// Removes a folder and all in it, also what a program of a job has made read-only.
pub(super) fn remove_all(path: &Path) {
    if std::fs::remove_dir_all(path).is_err() {
        make_writable(path);
        let _ = std::fs::remove_dir_all(path);
    }
}

/// Removes what an attempt has written into the worker's folder for the job and the job's own, on a thread of
/// its own: on a file system that does not answer that takes long.
pub(super) fn discard_output(held: &ClaimedTask, folder: PathBuf, output: PathBuf) {
    let (job, task, attempt) = (held.job.clone(), held.task, held.attempt());
    // What cannot be removed now goes with the folders.
    drop(spawn(move || remove_output(&job, task, attempt, &folder, &output)));
}

/// Removes what is in the folder of a job, on a thread of its own, but for the logs.
pub(super) fn keep_logs_only(path: PathBuf) {
    drop(spawn(move || strip(&path)));
}

/// Removes everything but logs from the job folders of a previous run. Returns the jobs that have logs.
pub(super) async fn strip_all(jobs: PathBuf) -> BTreeSet<JobId> {
    let strip_all = move || {
        let mut left = BTreeSet::new();
        for entry in std::fs::read_dir(&jobs).into_iter().flatten().flatten() {
            let id = entry.file_name().to_str().and_then(submitted_id);
            if id.is_none() || !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                continue;
            }
            strip(&entry.path());
            left.extend(id.filter(|_| entry.path().exists()));
        }
        left
    };
    tokio::task::spawn_blocking(strip_all).await.unwrap_or_default()
}

/// Only the form that a submission generates, because `jobs` may also have the operator's own directories.
fn submitted_id(name: &str) -> Option<JobId> {
    let id: JobId = name.parse().ok()?;
    let (time, random) = id.split_team().1.split_once('-')?;
    let is_hex = |word: &str, length| word.len() == length && u64::from_str_radix(word, 16).is_ok();
    (is_hex(time, 12) && is_hex(random, 8)).then_some(id)
}

/// What cannot be removed now is removed at the next start.
fn strip(folder: &Path) {
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry.file_name() == LOGS {
            continue;
        }
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if is_folder {
            remove_all(&path);
        } else {
            let _ = std::fs::remove_file(path);
        }
    }
    // Succeeds only if the folder is empty, that is, has no logs.
    let _ = std::fs::remove_dir(folder);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_start_empties_only_the_folders_of_jobs() {
        let jobs = tempfile::tempdir().unwrap();
        let id = |team| crate::submit::new_job_id(team, 1 << 40).unwrap().to_string();
        let names = [id(None), id(Some("ann")), "word-count".into()];
        let paths = names.map(|name| jobs.path().join(name).join("input"));
        paths.iter().for_each(|path| std::fs::create_dir_all(path).unwrap());
        assert!(strip_all(jobs.path().into()).await.is_empty());
        assert_eq!(paths.map(|path| path.exists()), [false, false, true]);
    }
}
