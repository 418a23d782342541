//! The numbers of the format: versions, types of values, the checksum.

use crc::{CRC_64_REDIS, Crc, Table};

use crate::error::{RdbError, Result};

pub static CHECKSUM: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

pub const REDIS_7_0: u16 = 10;
pub const REDIS_7_4: u16 = 12;
/// Valkey counts on from here, and has other meanings for the types above [`STREAM_3`].
pub const VALKEY_9: u16 = 80;
/// New versions have only ever added types, so those to come are read until one of theirs is met.
const MAX_VERSION: u16 = 99;

pub fn known_version(version: u16) -> Result<u16> {
    (1..=MAX_VERSION).contains(&version).then_some(version).ok_or(RdbError::Version(version))
}

pub const STRING: u8 = 0;
pub const LIST: u8 = 1;
pub const SET: u8 = 2;
pub const ZSET: u8 = 3;
pub const HASH: u8 = 4;
pub const ZSET_2: u8 = 5;
pub const MODULE: u8 = 7;
pub const HASH_ZIPMAP: u8 = 9;
pub const LIST_ZIPLIST: u8 = 10;
pub const SET_INTSET: u8 = 11;
pub const ZSET_ZIPLIST: u8 = 12;
pub const HASH_ZIPLIST: u8 = 13;
pub const LIST_QUICKLIST: u8 = 14;
pub const STREAM_1: u8 = 15;
pub const HASH_LISTPACK: u8 = 16;
pub const ZSET_LISTPACK: u8 = 17;
pub const LIST_QUICKLIST_2: u8 = 18;
/// Adds the counters that a group's lag comes from.
pub const STREAM_2: u8 = 19;
pub const SET_LISTPACK: u8 = 20;
/// Adds when a consumer last got something.
pub const STREAM_3: u8 = 21;
/// Of the release candidates of Redis 7.4 and, in another layout, of Valkey.
pub const HASH_TTL_PRE_GA: u8 = 22;
pub const HASH_TTL_LISTPACK_PRE_GA: u8 = 23;
pub const HASH_TTL: u8 = 24;
pub const HASH_TTL_LISTPACK: u8 = 25;
/// Adds what idempotent producers have sent.
pub const STREAM_4: u8 = 26;
/// Adds pending entries released by `XNACK`.
pub const STREAM_5: u8 = 27;
pub const ARRAY: u8 = 28;
/// Hashes that take their field names from a template. The `_REF` types refer to it by ID.
pub const TEMPLATE_LISTPACK: u8 = 29;
pub const TEMPLATE_LISTPACK_REF: u8 = 30;
pub const TEMPLATE_ARRAY: u8 = 31;
pub const TEMPLATE_ARRAY_REF: u8 = 32;
/// Of Valkey 9.2.
pub const VALKEY_PATH_HASH: u8 = 23;

/// Opcodes that may precede the type of a key, in a file and in a `DUMP` payload of Redis.
pub const NO_EVICT: u8 = 241;
pub const KEY_METADATA: u8 = 243;

/// Flags of an entry in a node of a stream.
pub const ENTRY_DELETED: i64 = 1;
pub const ENTRY_SAME_NAMES: i64 = 2;
