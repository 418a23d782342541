//! [`FeedBacklog`]: the changes under a feed's prefix that follow its stored cursor.
//!
//! It is derived from the history. It tells the scrub what to keep, and the node when to refuse puts.

use std::collections::VecDeque;

use bytes::Bytes;
use synod_base::Revision;
use synod_request::key_feed::{KEY_CURSOR_PREFIX, KEY_FEED_PREFIX};
use synod_storage::engine::EngineError;

use super::feed::RESERVED_PREFIX;
use super::machine::Kv;
use super::{Command, KeyRange, TxnOp, TxnRequest};

pub(super) struct FeedBacklog {
    cursor_key: Bytes,
    prefix: Bytes,
    /// The feed needs the keys as of this revision, and all later changes.
    pub kept: Revision,
    /// The revision and size of each of those changes, oldest first.
    changes: VecDeque<(Revision, u64)>,
    bytes: u64,
}

impl FeedBacklog {
    pub fn covers(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix) && !key.starts_with(RESERVED_PREFIX)
    }

    fn is_put_by(&self, txn: &TxnRequest) -> bool {
        txn.success.iter().chain(&txn.failure).any(|op| match op {
            TxnOp::Put(put) => self.covers(&put.key),
            TxnOp::Txn(inner) => self.is_put_by(inner),
            TxnOp::Range(_) | TxnOp::DeleteRange(_) => false,
        })
    }
}

impl Kv {
    /// Whether the command may put a key for a feed that has a backlog of at least this size.
    #[doc(hidden)]
    #[must_use]
    pub fn adds_to_feed_backlog(&self, command: &Command, min_bytes: u64) -> bool {
        self.feeds.iter().filter(|feed| feed.bytes >= min_bytes).any(|feed| match command {
            Command::Put(put) => feed.covers(&put.key),
            Command::Txn(txn) => feed.is_put_by(txn),
            _ => false,
        })
    }

    pub(super) fn load_feeds(&mut self) -> Result<(), EngineError> {
        let cursors = self.live_keys_in(&KeyRange::prefix(KEY_CURSOR_PREFIX));
        cursors.iter().try_for_each(|key| self.on_cursor_changed(key))
    }

    /// Call it after each event, with the size that it adds to the history.
    pub(super) fn update_feeds(&mut self, key: &[u8], bytes: u64) -> Result<(), EngineError> {
        for feed in self.feeds.iter_mut().filter(|feed| feed.covers(key)) {
            feed.changes.push_back((self.revision, bytes));
            feed.bytes += bytes;
        }
        if key.starts_with(KEY_CURSOR_PREFIX.as_bytes()) {
            self.on_cursor_changed(key)?;
        }
        Ok(())
    }

    fn on_cursor_changed(&mut self, key: &[u8]) -> Result<(), EngineError> {
        // A change needs the value before it.
        let cursor = self.stored_cursor(key)?;
        let kept = cursor.map(|own| Revision(own.revision.0 - i64::from(own.scan_from.is_none())));
        let Some(index) = self.feeds.iter().position(|feed| feed.cursor_key[..] == *key) else {
            return kept.map_or(Ok(()), |kept| self.add_feed(key, kept));
        };
        let mut feed = self.feeds.swap_remove(index);
        if feed.kept < self.compacted && kept.is_none_or(|kept| kept >= self.compacted) {
            self.scrub.repeat_from(feed.kept);
        }
        if let Some(kept) = kept {
            let count = feed.changes.partition_point(|(revision, _)| *revision <= kept);
            feed.bytes -= feed.changes.drain(..count).map(|(_, bytes)| bytes).sum::<u64>();
            feed.kept = kept;
            self.feeds.push(feed);
        }
        Ok(())
    }

    fn add_feed(&mut self, key: &[u8], kept: Revision) -> Result<(), EngineError> {
        let prefix_key = [KEY_FEED_PREFIX.as_bytes(), &key[KEY_CURSOR_PREFIX.len()..]].concat();
        let prefix = self.newest_value(&prefix_key)?.map(|own| own.value).unwrap_or_default();
        let mut changes: Vec<(Revision, u64)> = Vec::new();
        if kept < self.revision {
            for (name, history) in self.index.range(&KeyRange::prefix(prefix.clone()), kept) {
                if !name.starts_with(RESERVED_PREFIX) {
                    let later = history.newest_first().take_while(|own| own.id.revision > kept);
                    changes.extend(later.map(|own| (own.id.revision, own.history_bytes(name))));
                }
            }
        }
        synod_base::sort::by(&mut changes, Ord::cmp);
        let bytes: u64 = changes.iter().map(|(_, bytes)| *bytes).sum();
        let cursor_key = Bytes::copy_from_slice(key);
        self.feeds.push(FeedBacklog { cursor_key, prefix, kept, changes: changes.into(), bytes });
        Ok(())
    }
}
