//! [`RdbStream`]: the keys of partitions that no node serves, such as those of a backup, as an RDB file.

use std::io::{self, Read};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use synod_keyspace::export::{self, Cursor, Request, Response, Source};
use synod_rdb::FileFrame;
use synod_storage::engine::Engine;

use crate::rdb_export::{ExportError, unexpected};
use crate::rdb_sources::key_sources;

/// Encodes the file while it is read, one part at a time. It has no function libraries.
pub struct RdbStream {
    /// The unfinished sources. `cursor` belongs to the last.
    sources: Vec<(Arc<dyn Engine>, Source)>,
    cursor: Cursor,
    /// `None` once the end of the file is encoded.
    frame: Option<FileFrame>,
    unread: Bytes,
}

impl RdbStream {
    /// Takes copies of the states of all partitions at one moment, and may change them.
    pub fn new(partitions: Vec<Arc<dyn Engine>>) -> io::Result<Self> {
        let mut responses = Vec::new();
        for state in partitions {
            export::finish_merge(&state).map_err(io::Error::other)?;
            responses.push((state.clone(), ask(&state, Request::Transactions)?));
        }
        let (header, _) = FileFrame::default().finish(MAY_HAVE_EXPIRING_FIELDS);
        Ok(RdbStream {
            sources: key_sources(responses).ok_or_else(|| io::Error::other(unexpected()))?,
            cursor: Cursor::default(),
            frame: Some(FileFrame::default()),
            unread: header.into(),
        })
    }

    /// A part may be empty. `None` after the end of the file.
    fn next_part(&mut self) -> io::Result<Option<Bytes>> {
        let (Some((state, source)), Some(frame)) = (self.sources.last(), &mut self.frame) else {
            return Ok(self.frame.take().map(|own| own.finish(MAY_HAVE_EXPIRING_FIELDS).1.into()));
        };
        let request = Request::Part { source: source.clone(), cursor: self.cursor.clone() };
        let Response::Part { bytes, next, .. } = ask(state, request)? else {
            return Err(io::Error::other(unexpected()));
        };
        frame.add(&bytes);
        if next.is_none() {
            self.sources.pop();
        }
        self.cursor = next.unwrap_or_default();
        Ok(Some(bytes))
    }
}

impl Read for RdbStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty()
            && let Some(part) = self.next_part()?
        {
            self.unread = part;
        }
        (&mut self.unread).reader().read(buffer)
    }
}

fn ask(state: &Arc<dyn Engine>, request: Request) -> io::Result<Response> {
    match export::respond(state.clone(), request).map_err(io::Error::other)? {
        Response::Failed(why) => Err(io::Error::other(ExportError::Partition(why))),
        response => Ok(response),
    }
}

/// The header is read before any hash, so it states the version that allows them.
const MAY_HAVE_EXPIRING_FIELDS: bool = true;
