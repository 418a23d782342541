//! [`Dialect`]: Redis and Valkey encode the expiry of hash fields differently, and refuse each other's.

use crate::format::{HASH_TTL, HASH_TTL_PRE_GA, REDIS_7_4, VALKEY_9};

/// Which server is to read a payload or a file. Both read one in which no hash field expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Dialect {
    #[default]
    Redis,
    Valkey,
}

impl Dialect {
    /// The dialect of the server that replied this to `INFO server`.
    #[must_use]
    pub fn of_server(info: &str) -> Self {
        let is_valkey = info.lines().any(|line| line.starts_with("valkey_version:"));
        if is_valkey { Dialect::Valkey } else { Dialect::Redis }
    }

    /// In lower case.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Dialect::Redis => "redis",
            Dialect::Valkey => "valkey",
        }
    }

    /// The type of a hash with expiring fields.
    pub(crate) fn hash_type(self) -> u8 {
        if self == Dialect::Valkey { HASH_TTL_PRE_GA } else { HASH_TTL }
    }

    /// The first version that has this type.
    pub(crate) fn version(self) -> u16 {
        if self == Dialect::Valkey { VALKEY_9 } else { REDIS_7_4 }
    }
}
