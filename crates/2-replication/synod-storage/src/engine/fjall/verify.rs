//! Compares the trees' files with the checksums from when they were written. Reads verify only the
//! blocks that they load, and only once while those are cached.

use std::fs::File;
use std::io::{self, Read};
use std::ops::ControlFlow;
use std::path::PathBuf;

use xxhash_rust::xxh3::Xxh3Default;

use super::error::from_io;
use crate::engine::EngineError;

pub(super) fn verify(
    files: &[(PathBuf, u128)],
    pace: &mut dyn FnMut(usize) -> ControlFlow<()>,
) -> Result<(), EngineError> {
    let mut buffer = vec![0; READ_BYTES];
    for (path, expected) in files {
        let mut file = match File::open(path) {
            // A compaction has replaced it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            file => file.map_err(from_io)?,
        };
        let mut checksum = Xxh3Default::new();
        while let count @ 1.. = file.read(&mut buffer).map_err(from_io)? {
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
    fn a_flipped_bit_anywhere_in_a_table_is_found() {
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
    }
}
