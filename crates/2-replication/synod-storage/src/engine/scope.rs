//! `Scope`: a key prefix of an engine, presented as a whole engine. Each partition has its own, so it is
//! isolated from the others and its state is one contiguous key range.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::{Engine, EngineError, EngineRead, Space, Visit, VisitKey, WriteBatch, WriteOp};

/// All spaces, behind a prefix in [`Space::Data`] of another engine.
#[derive(Clone)]
pub struct Scope<E = Arc<dyn Engine>> {
    outer: E,
    prefix: Bytes,
}

impl Scope {
    /// No other scope's prefix may begin with this one.
    #[must_use]
    pub fn new(outer: Arc<dyn Engine>, prefix: Bytes) -> Self {
        Scope { outer, prefix }
    }

    /// Splits a key of the outer engine, without the scope's prefix, into its space and the scope's key.
    #[must_use]
    pub fn split_key(key: &[u8]) -> Option<(Space, &[u8])> {
        let (number, key) = key.split_first()?;
        Some((Space::ALL.into_iter().find(|space| space.number() == *number)?, key))
    }

    /// Moves a batch for this scope into one for the engine around it.
    pub fn translate(&self, inner: WriteBatch, outer: &mut WriteBatch) {
        let length = |(WriteOp::Put(_, key, _) | WriteOp::Delete(_, key)): &WriteOp| {
            self.prefix.len() + 1 + key.len()
        };
        let mut keys = BytesMut::with_capacity(inner.ops.iter().map(length).sum());
        let mut moved = |space: Space, key: Bytes| {
            keys.extend_from_slice(&self.prefix);
            keys.extend_from_slice(&[space.number()]);
            keys.extend_from_slice(&key);
            keys.split().freeze()
        };
        outer.ops.extend(inner.ops.into_iter().map(|op| match op {
            WriteOp::Put(space, key, value) => WriteOp::Put(Space::Data, moved(space, key), value),
            WriteOp::Delete(space, key) => WriteOp::Delete(Space::Data, moved(space, key)),
        }));
    }
}

impl<E> Scope<E> {
    fn key(&self, space: u8, key: &[u8]) -> Vec<u8> {
        [&self.prefix[..], &[space], key].concat()
    }

    fn range(&self, space: Space, from: &[u8], to: Option<&[u8]>) -> (Vec<u8>, Vec<u8>) {
        let space = space.number();
        let to = to.map_or_else(|| self.key(space + 1, &[]), |to| self.key(space, to));
        (self.key(space, from), to)
    }
}

impl<E: std::ops::Deref<Target: EngineRead>> EngineRead for Scope<E> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.outer.get(Space::Data, &self.key(space.number(), key))
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        let ((from, to), skip) = (self.range(space, from, to), self.prefix.len() + 1);
        self.outer.scan(Space::Data, &from, Some(&to), &mut |key, value| visit(&key[skip..], value))
    }

    fn scan_reverse(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        let ((from, to), skip) = (self.range(space, from, to), self.prefix.len() + 1);
        self.outer.scan_reverse(Space::Data, &from, Some(&to), &mut |key, value| {
            visit(&key[skip..], value)
        })
    }

    fn scan_keys(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut VisitKey<'_>,
    ) -> Result<(), EngineError> {
        let ((from, to), skip) = (self.range(space, from, to), self.prefix.len() + 1);
        self.outer.scan_keys(Space::Data, &from, Some(&to), &mut |key| visit(&key[skip..]))
    }
}

impl Engine for Scope {
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        let mut outer = WriteBatch::default();
        self.translate(batch, &mut outer);
        self.outer.write(outer)
    }

    fn persist(&self) -> Result<(), EngineError> {
        self.outer.persist()
    }

    fn snapshot(&self) -> Result<Box<dyn EngineRead + Send>, EngineError> {
        Ok(Box::new(Scope { outer: self.outer.snapshot()?, prefix: self.prefix.clone() }))
    }

    /// Of the whole engine: its files are shared.
    fn disk_bytes(&self) -> u64 {
        self.outer.disk_bytes()
    }
}
