//! Writes an RDB file in parts, so that no value has to be in memory as a whole.

use crc::{Digest, Table};

use crate::encode::{NODE_ENTRIES, Output};
use crate::format::{self, CHECKSUM, REDIS_7_0, VALKEY_9};
use crate::{Dialect, Field, Stream, StreamEntry};

/// Consecutive bytes of a file's body. It may end inside a value, which the next part continues.
#[derive(Debug, Default)]
pub struct FilePart(Output);

/// The type of a value, which decides what follows [`FilePart::begin_key`].
#[derive(Clone, Copy, Debug)]
pub enum Layout {
    /// Followed by `raw`.
    String,
    /// Followed by `element`.
    List,
    /// Followed by `element`.
    Set,
    /// Followed by `scored`.
    SortedSet,
    /// Followed by `field`. It has the earliest expiry of a field, if any expires.
    Hash(Option<u64>),
    /// Followed by `stream_entries` and `stream_end`.
    Stream,
}

impl FilePart {
    /// Each call of `stream_entries` but the last takes this many.
    pub const STREAM_NODE_ENTRIES: u64 = NODE_ENTRIES as u64;

    /// An empty part.
    #[must_use]
    pub fn new(dialect: Dialect) -> Self {
        FilePart(Output(Vec::new(), dialect))
    }

    /// The following keys belong to this database.
    pub fn select_db(&mut self, db: u32) {
        self.raw(&[SELECT_DB]);
        self.0.number(db.into());
    }

    /// A library of functions.
    pub fn library(&mut self, code: &[u8]) {
        self.raw(&[FUNCTION]);
        self.0.string(code);
    }

    /// `length` counts the elements, or the bytes of a string.
    pub fn begin_key(&mut self, name: &[u8], expires_at: Option<u64>, layout: Layout, length: u64) {
        if let Some(at) = expires_at {
            self.raw(&[EXPIRES_MS]);
            self.raw(&at.to_le_bytes());
        }
        self.raw(&[match layout {
            Layout::String => format::STRING,
            Layout::List => format::LIST,
            Layout::Set => format::SET,
            Layout::SortedSet => format::ZSET_2,
            Layout::Hash(None) => format::HASH,
            Layout::Hash(Some(_)) => self.0.1.hash_type(),
            Layout::Stream => format::STREAM_2,
        }]);
        self.0.string(name);
        if let Layout::Hash(earliest) = layout {
            self.0.earliest(earliest);
        }
        self.0.number(match layout {
            Layout::Stream => length.div_ceil(Self::STREAM_NODE_ENTRIES),
            _ => length,
        });
    }

    /// The next bytes of a string.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.0.0.extend_from_slice(bytes);
    }

    /// An element of a list or set.
    pub fn element(&mut self, bytes: &[u8]) {
        self.0.string(bytes);
    }

    /// A member of a sorted set.
    pub fn scored(&mut self, member: &[u8], score: f64) {
        self.0.scored(member, score);
    }

    /// `earliest` is that of the hash's layout.
    pub fn field(&mut self, field: &Field, earliest: Option<u64>) {
        self.0.field(field, earliest);
    }

    /// Sets the length of the element or field value that was just written as empty. Its bytes follow,
    /// and then those that are returned.
    pub fn set_last_length(&mut self, layout: Layout, length: u64) -> Vec<u8> {
        let Output(bytes, dialect) = &mut self.0;
        let has_time = matches!((layout, *dialect), (Layout::Hash(Some(_)), Dialect::Valkey));
        let trailer = bytes.split_off(bytes.len() - if has_time { size_of::<u64>() } else { 0 });
        assert_eq!(bytes.pop(), Some(0), "the last string is not empty");
        self.0.number(length);
        trailer
    }

    /// The next entries of a stream.
    pub fn stream_entries(&mut self, entries: &[StreamEntry]) {
        self.0.stream_nodes(entries);
    }

    /// The counters and groups of a stream with `length` entries. `stream` needs only the first entry.
    pub fn stream_end(&mut self, stream: &Stream, length: u64) {
        self.0.stream_end(stream, length);
    }

    /// All that was written.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0.0
    }
}

/// The header and the end of a file. The version is known only after the body, so it keeps a checksum for
/// each.
pub struct FileFrame([(u16, Digest<'static, u64, Table<16>>); 2]);

impl Default for FileFrame {
    fn default() -> Self {
        FileFrame::new(Dialect::Redis)
    }
}

impl FileFrame {
    /// The length of the header.
    pub const HEADER_BYTES: u64 = 9;

    /// For parts of this dialect.
    #[must_use]
    pub fn new(dialect: Dialect) -> Self {
        FileFrame([REDIS_7_0, dialect.version()].map(|version| {
            let mut digest = CHECKSUM.digest();
            digest.update(&header(version));
            (version, digest)
        }))
    }

    /// Takes the next bytes of the body.
    pub fn add(&mut self, body: &[u8]) {
        self.0.iter_mut().for_each(|(_, digest)| digest.update(body));
    }

    /// Returns the header and the end. Redis 7.0 loads the file, unless a field expires.
    #[must_use]
    pub fn finish(mut self, has_expiring_fields: bool) -> (Vec<u8>, Vec<u8>) {
        self.add(&[END]);
        let (version, digest) = self.0[usize::from(has_expiring_fields)].clone();
        let checksum = digest.finalize().to_le_bytes();
        (header(version), [&[END][..], &checksum].concat())
    }
}

fn header(version: u16) -> Vec<u8> {
    match version {
        VALKEY_9.. => format!("VALKEY{version:03}").into_bytes(),
        _ => format!("REDIS{version:04}").into_bytes(),
    }
}

pub(crate) const FUNCTION: u8 = 245;
const EXPIRES_MS: u8 = 252;
const SELECT_DB: u8 = 254;
const END: u8 = 255;
