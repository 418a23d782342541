//! Compares the trees' files with the checksums from when they were written. Reads verify only the
//! blocks that they load, and only once while those are cached.

use std::fs::File;
use std::io::{self, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::Xxh3Default;

use super::error::{from_file, from_job};
use super::file_list::listed_files;
use crate::engine::EngineError;

/// Finds the file because of which a tree did not open. The tree's own error names none.
pub(super) fn explain(tree: &Path, error: lsm_tree::Error) -> EngineError {
    let error = from_job(error);
    // A new tree has no list yet.
    let files = listed_files(tree).unwrap_or_default();
    match verify(&|| files.clone(), &mut |_| ControlFlow::Continue(())) {
        Err(damage @ EngineError::Damaged(_)) => damage,
        _ => error,
    }
}

/// `files` returns those that are in use at the time of the call.
pub(super) fn verify(
    files: &dyn Fn() -> Vec<(PathBuf, u128)>,
    pace: &mut dyn FnMut(usize) -> ControlFlow<()>,
) -> Result<(), EngineError> {
    let mut buffer = vec![0; READ_BYTES];
    for (path, expected) in &files() {
        let failed = |error| from_file(path, &error);
        let is_replaced = || files().iter().all(|(used, _)| used != path);
        let mut file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && is_replaced() => continue,
            file => file.map_err(failed)?,
        };
        let mut checksum = Xxh3Default::new();
        while let count @ 1.. = file.read(&mut buffer).map_err(failed)? {
            checksum.update(&buffer[..count]);
            if pace(count).is_break() {
                return Ok(());
            }
        }
        if checksum.digest128() != *expected {
            let path = path.display();
            return Err(EngineError::Damaged(format!("{path} does not match its checksum")));
        }
    }
    Ok(())
}

const READ_BYTES: usize = 256 * 1024;

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::engine::{Engine, FjallEngine, FjallOptions, Space, WriteBatch};

    #[test]
    fn a_flipped_bit_anywhere_in_a_table_and_its_removal_are_found() {
        let folder = tempfile::tempdir().unwrap();
        let engine = FjallEngine::open(folder.path(), FjallOptions::default()).unwrap();
        let mut batch = WriteBatch::default();
        (0..1000).for_each(|number| batch.put(Space::Data, format!("key {number}"), "value"));
        engine.write(batch).unwrap();
        engine.persist().unwrap();
        let verify = || engine.verify(&mut |_| ControlFlow::Continue(()));
        verify().unwrap();

        let path = engine.partitions.version().files().remove(0).0;
        let file = File::options().write(true).open(&path).unwrap();
        for (at, byte) in std::fs::read(&path).unwrap().into_iter().enumerate().step_by(97) {
            file.write_at(&[byte ^ 1], at as u64).unwrap();
            assert!(matches!(verify(), Err(EngineError::Damaged(_))), "byte {at}");
            file.write_at(&[byte], at as u64).unwrap();
        }
        std::fs::remove_file(&path).unwrap();
        assert!(matches!(verify(), Err(EngineError::Damaged(why)) if why.ends_with("is missing")));
    }
}
