//! [`RecordFile`]: a list of records that may not fit into memory. A record is a few byte strings.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, Write};

use bytes::{Bytes, BytesMut};
use synod_resp::{Parser, encode_request};

use crate::cli::{Failure, Outcome};

pub struct RecordFile(BufWriter<File>);

impl RecordFile {
    pub fn new() -> Result<RecordFile, Failure> {
        Ok(RecordFile(BufWriter::new(tempfile::tempfile().map_err(disk_failure)?)))
    }

    pub fn push(&mut self, record: &[impl AsRef<[u8]>]) -> Outcome {
        let mut bytes = Vec::with_capacity(128);
        encode_request(record, &mut bytes);
        self.0.write_all(&bytes).map_err(disk_failure)
    }

    pub fn read(mut self, take: &mut dyn FnMut(&[Bytes]) -> Outcome) -> Outcome {
        self.0.rewind().map_err(disk_failure)?;
        let (mut parser, mut input) = (Parser::default(), BytesMut::new());
        let mut chunk = vec![0; 64 * 1024];
        let corrupt = |_| disk_failure(io::ErrorKind::InvalidData.into());
        while let length @ 1.. = self.0.get_mut().read(&mut chunk).map_err(disk_failure)? {
            input.extend_from_slice(&chunk[..length]);
            while let Some(record) = parser.next(&mut input, false).map_err(corrupt)? {
                take(&record)?;
            }
        }
        Ok(())
    }
}

pub fn disk_failure(error: io::Error) -> Failure {
    let folder = std::env::temp_dir().display().to_string();
    Failure::Failed(format!(
        "cannot use a temporary file in {folder}: {error}; set TMPDIR to another directory"
    ))
}
