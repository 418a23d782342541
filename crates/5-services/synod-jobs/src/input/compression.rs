//! The supported compression codecs.

use serde::{Deserialize, Serialize};

/// How a file is compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Codec {
    /// gzip, RFC 1952; several members one after the other are one stream.
    Gz,
    /// Zstandard, RFC 8878; several frames are one stream.
    Zst,
    /// bzip2; several streams are one.
    Bz2,
}

impl Codec {
    /// Every supported codec.
    pub const ALL: [Codec; 3] = [Codec::Gz, Codec::Zst, Codec::Bz2];

    /// The file name extension, without the dot.
    pub fn extension(self) -> &'static str {
        match self {
            Codec::Gz => "gz",
            Codec::Zst => "zst",
            Codec::Bz2 => "bz2",
        }
    }

    pub(super) fn magic(self) -> &'static [u8] {
        match self {
            Codec::Gz => b"\x1f\x8b",
            Codec::Zst => b"\x28\xb5\x2f\xfd",
            Codec::Bz2 => b"BZh",
        }
    }
}
