//! `kv`: etcd's data model as a replicated machine.
//!
//! Like etcd, it is an index in memory (key -> the places of its events, and what the next put needs to
//! know) over a history in the engine (revision and number within it -> event). The reasons: writes reach
//! the LSM in increasing key order, which it likes best; a put reads nothing from the engine; watch
//! history is a scan; a read at a revision is consistent for free, since events never change. The
//! costs: keys live in memory (some 150 bytes and the key itself), and opening scans the history.
//!
//! Whatever is applied is in memory until the owner has committed its batch to the engine: the
//! recent-events window holds it, and serves watchers and `prev_kv` afterwards.
//!
//! A feature's file: `machine.rs` puts, deletes, leases; `txn.rs`; `range.rs`, `range_walk.rs`; `scrub.rs`
//! compaction; `history.rs` for watches; `hash.rs`; `open.rs`; for backups `frozen.rs` and `import.rs`.
//! Parts: `index.rs`, `window.rs`, `lease.rs`, `record.rs`. What can be asked, and what is refused unseen, is
//! in `synod-request`.

mod as_machine;
mod catalog_changes;
mod feed;
mod feed_backlog;
mod following;
mod frozen;
mod hash;
mod history;
mod import;
mod index;
mod index_key;
mod lease;
mod machine;
mod open;
mod range;
mod range_walk;
mod record;
mod scrub;
mod selection;
mod team_bytes;
mod txn;
mod value_cache;
mod window;

pub use frozen::FrozenKv;
pub use hash::{HashWalk, KvHash};
pub use history::HistoryPage;
pub use import::{ImportError, Imported, KvImport};
pub use lease::Lease;
pub use machine::{FIRST_REVISION, Kv, KvSizes, WINDOW_BYTES};
pub use open::{FORMAT_VERSION, OpenError};
pub use range_walk::{PieceSize, RangeAnswer, RangeReading, RangeWalk};
pub use synod_request::kv::*;
