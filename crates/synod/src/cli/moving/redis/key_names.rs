//! [`KeyNames`]: finds the keys that a new full copy would delete, however many there are.
//!
//! The names are partitioned into files, and one file at a time is compared in memory.

use std::collections::HashMap;

use bytes::Bytes;
use synod_rdb::Piece;

use super::digest::hash;
use super::record_file::RecordFile;
use crate::cli::{Failure, Outcome};

/// A record is an age, a database and a name.
pub struct KeyNames(Vec<RecordFile>);

/// Whether a key is in the data that is replaced, or in the new copy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Age {
    Old,
    New,
}

/// The old keys that the new copy lacks, and how many keys each side has.
pub struct Stale {
    /// A record is a database and a name.
    pub names: RecordFile,
    pub old_count: u64,
    pub new_count: u64,
}

impl KeyNames {
    pub fn new() -> Result<KeyNames, Failure> {
        Ok(KeyNames((0..FILES).map(|_| RecordFile::new()).collect::<Result<_, _>>()?))
    }

    pub fn add(&mut self, age: Age, database: &str, name: &[u8]) -> Outcome {
        let record: [&[u8]; 3] = [&[age as u8], database.as_bytes(), name];
        self.0[(hash(name) % FILES) as usize].push(&record)
    }

    /// Takes a piece of the new copy.
    pub fn add_piece(&mut self, Piece { key, is_last, .. }: &Piece) -> Outcome {
        if *is_last { self.add(Age::New, &key.database.to_string(), &key.name) } else { Ok(()) }
    }

    pub fn stale(self) -> Result<Stale, Failure> {
        let mut stale = Stale { names: RecordFile::new()?, old_count: 0, new_count: 0 };
        for file in self.0 {
            let mut keys = HashMap::<[Bytes; 2], [bool; 2]>::new();
            file.read(&mut |record| {
                let ages = keys.entry([record[1].clone(), record[2].clone()]).or_default();
                ages[usize::from(record[0][0])] = true;
                Ok(())
            })?;
            for (key, [is_old, is_new]) in keys {
                stale.old_count += u64::from(is_old);
                stale.new_count += u64::from(is_new);
                if !is_new {
                    stale.names.push(&key)?;
                }
            }
        }
        Ok(stale)
    }
}

const FILES: u64 = 128;
