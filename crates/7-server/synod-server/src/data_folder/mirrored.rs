//! [`Mirrored`]: a small TOML file that nothing else could replace. It has a checksum and a copy `NAME.copy`.
//!
//! The checksum is a comment, so releases up to 0.3.0 read the file. They write neither a checksum nor the
//! copy, which is therefore brought up to date at every start.

use std::path::Path;
use std::{fs, io};

use synod_base::checksum::crc32c;

use super::write_durably;
use crate::error::FolderError;

pub(super) trait Mirrored: Sized {
    /// The file, and its copy.
    const NAMES: [&str; 2];

    fn parse(path: &Path, text: &str) -> Result<Self, FolderError>;

    fn to_toml(&self) -> String;

    /// Both are intact, but either may be older.
    fn merge(self, copy: Self) -> Self;

    /// `None` if neither exists.
    fn read(folder: &Path) -> Result<Option<Self>, FolderError> {
        match Self::NAMES.map(|name| read_one::<Self>(&folder.join(name))) {
            [Err(error @ FolderError::NewerFormat { .. }), _] => Err(error),
            [Ok(Some(own)), Ok(Some(copy))] => Ok(Some(own.merge(copy))),
            [Ok(Some(intact)), _] | [_, Ok(Some(intact))] => Ok(Some(intact)),
            [own, copy] => own.and(copy),
        }
    }

    /// Durably replaces each of the two that has other contents.
    fn write(&self, folder: &Path) -> Result<(), FolderError> {
        let body = self.to_toml();
        let text = format!("{CHECKSUM_PREFIX}{}\n{body}", checksum(&body));
        for name in Self::NAMES {
            let path = folder.join(name);
            if fs::read(&path).is_ok_and(|old| old == text.as_bytes()) {
                continue;
            }
            if read_one::<Self>(&path).is_err() {
                tracing::warn!("{} is corrupt or unreadable; writing it again", path.display());
            }
            write_durably(folder, name, &text)
                .map_err(|source| FolderError::Unusable { path, source })?;
        }
        Ok(())
    }
}

fn read_one<T: Mirrored>(path: &Path) -> Result<Option<T>, FolderError> {
    let damaged = |why: &str| FolderError::DamagedIdentity { path: path.into(), why: why.into() };
    let text = match fs::read(path) {
        Ok(bytes) => String::from_utf8(bytes).map_err(|_| damaged("it is not text"))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(FolderError::Unusable { path: path.into(), source }),
    };
    if let Some(rest) = text.strip_prefix(CHECKSUM_PREFIX)
        && rest.split_once('\n').is_none_or(|(stored, body)| stored != checksum(body))
    {
        return Err(damaged("it does not match the checksum in its first line"));
    }
    T::parse(path, &text).map(Some)
}

fn checksum(body: &str) -> String {
    format!("{:08x}", crc32c(body.as_bytes()))
}

const CHECKSUM_PREFIX: &str = "# crc32c ";
