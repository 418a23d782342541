//! The records that a log keeps in `Space::Meta`, and loads when it opens.

use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::Wire;
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

/// The first byte of a key. A number follows.
#[derive(Clone, Copy)]
pub(crate) enum Section {
    Header = 0,
    Segments = 1,
    Producers = 2,
    FirstTimestamp = 3,
    DeletionMark = 4,
    Cursors = 8,
}

impl Section {
    pub fn save(self, number: u64, record: Option<&impl Wire>, batch: &mut WriteBatch) {
        let key = [&[self as u8][..], &number.to_be_bytes()].concat();
        match record {
            Some(record) => batch.put(Space::Meta, key, record.to_bytes()),
            None => batch.delete(Space::Meta, key),
        }
    }

    pub fn load<T: Wire>(self, engine: &dyn Engine) -> Result<Vec<T>, EngineError> {
        let mut records = Vec::new();
        engine.scan(Space::Meta, &[self as u8], Some(&[self as u8 + 1]), &mut |_, value| {
            records.push(decode(Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        })?;
        records.into_iter().collect()
    }
}

pub(crate) fn decode<T: Wire>(value: Bytes) -> Result<T, EngineError> {
    T::from_bytes(value)
        .map_err(|error| EngineError::Damaged(format!("cannot decode a topic's state: {error}")))
}
