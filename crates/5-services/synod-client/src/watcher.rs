//! `Watcher`: an open watch on an embedded or remote node. Dropping it cancels the watch.

use synod_request::{RequestError, WatchDelivery, WatchKind, WatchRequest};

use crate::embedded::WatchStream;
use crate::error::ClientError;
use crate::kv::WatchBatch;
use crate::remote::RemoteWatch;

/// An open watch.
#[derive(Debug)]
pub struct Watcher {
    source: Source,
}

#[derive(Debug)]
enum Source {
    Embedded(WatchStream),
    // Boxed: it holds a whole stream, and a watcher is moved about.
    Remote(Box<RemoteWatch>),
}

impl Watcher {
    pub(crate) fn embedded(stream: WatchStream) -> Self {
        Watcher { source: Source::Embedded(stream) }
    }

    pub(crate) fn remote(watch: RemoteWatch) -> Self {
        Watcher { source: Source::Remote(Box::new(watch)) }
    }

    /// Requests a progress notification, which is a batch without events. Best effort.
    pub(crate) async fn request_progress(&mut self) {
        match &mut self.source {
            Source::Embedded(stream) => {
                stream.send(WatchRequest::Progress { stream: stream.id() }).await;
            }
            Source::Remote(watch) => watch.request_progress(),
        }
    }

    /// Whether its first connection has ended, so that further events may come from another server.
    #[doc(hidden)]
    pub fn has_lost_stream(&self) -> bool {
        matches!(&self.source, Source::Remote(watch) if watch.has_lost_stream)
    }

    /// Returns the next batch. An error ends the watch. Cancel-safe.
    pub async fn next(&mut self) -> Result<WatchBatch, ClientError> {
        match &mut self.source {
            Source::Embedded(stream) => embedded_next(stream).await,
            Source::Remote(watch) => watch.next().await,
        }
    }
}

async fn embedded_next(stream: &mut WatchStream) -> Result<WatchBatch, ClientError> {
    loop {
        let delivery = stream.next().await.ok_or(RequestError::Stopped)?;
        let WatchDelivery { header, kind, .. } = delivery;
        match kind {
            WatchKind::Created => {}
            WatchKind::Events { events, .. } => return Ok(WatchBatch { header, events }),
            WatchKind::Progress => return Ok(WatchBatch { header, events: Vec::new() }),
            WatchKind::Forbidden(refusal) => {
                return Err(RequestError::from(refusal).into());
            }
            WatchKind::Canceled { compact_revision, reason } => {
                return Err(ClientError::WatchCanceled { compact_revision, reason });
            }
        }
    }
}
