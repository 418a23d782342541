//! Loads the TLS files when a port opens, and reloads them when one changes.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use synod_base::lock;
use synod_client::tls::PemError;

use super::TlsError;

/// Something that is made from files. Its `current` blocks: it asks the file system.
pub(super) struct Reloadable<T> {
    files: Vec<PathBuf>,
    make: Box<dyn Fn() -> Result<T, TlsError> + Send + Sync>,
    loaded: Mutex<Loaded<T>>,
}

struct Loaded<T> {
    value: Arc<T>,
    /// As the files were when it was made, or could not be made anew.
    stamps: Vec<Option<Stamp>>,
    /// The cause, such as a lack of file descriptors, can end without a change of the files.
    was_unreadable: bool,
}

/// What changes with a file: another one in its place has another number.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    bytes: u64,
    modified: (i64, i64),
}

impl<T> Reloadable<T> {
    /// Makes it for the first time; what cannot be used now is an error.
    pub(super) fn new(
        files: Vec<PathBuf>,
        make: impl Fn() -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Self, TlsError> {
        // Before they are read: a change in between is noticed.
        let stamps = stamps(&files);
        let loaded = Loaded { value: Arc::new(make()?), stamps, was_unreadable: false };
        Ok(Reloadable { files, make: Box::new(make), loaded: Mutex::new(loaded) })
    }

    /// As the files say now. As long as they make no sense it stays what it was: one may have been replaced a
    /// moment before the other.
    pub(super) fn current(&self) -> Arc<T> {
        let now = stamps(&self.files);
        let mut loaded = lock(&self.loaded);
        let has_changed = loaded.stamps != now;
        if has_changed || loaded.was_unreadable {
            loaded.stamps = now;
            let made = (self.make)();
            loaded.was_unreadable = matches!(made, Err(TlsError::Unreadable { .. }));
            match made {
                Ok(value) => {
                    loaded.value = Arc::new(value);
                    tracing::info!("certificates changed and were reloaded");
                }
                // The first attempt has logged it.
                Err(TlsError::Unreadable { .. }) if !has_changed => {}
                Err(error) => {
                    tracing::warn!(
                        "cannot reload the changed certificates, so the previous ones remain in \
                         use: {error}"
                    );
                }
            }
        }
        loaded.value.clone()
    }
}

fn stamps(files: &[PathBuf]) -> Vec<Option<Stamp>> {
    let stamp = |path: &PathBuf| {
        let file = fs::metadata(path).ok()?;
        let modified = (file.mtime(), file.mtime_nsec());
        Some(Stamp { inode: file.ino(), bytes: file.len(), modified })
    };
    files.iter().map(stamp).collect()
}

/// What a file holds, as `read` understands it.
pub(super) fn read<T>(
    path: &Path,
    read: impl FnOnce(&[u8]) -> Result<T, PemError>,
) -> Result<T, TlsError> {
    let text =
        fs::read(path).map_err(|source| TlsError::Unreadable { path: path.to_owned(), source })?;
    read(&text)
        .map_err(|error| TlsError::Unusable { path: path.to_owned(), what: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reload_that_could_not_read_is_repeated_without_another_change() {
        let folder = tempfile::TempDir::new().unwrap();
        let [watched, content] = ["watched", "content"].map(|name| folder.path().join(name));
        fs::write(&content, "old").unwrap();
        let path = content.clone();
        let make = move || read(&path, |text| Ok(text.to_vec()));
        let source = Reloadable::new(vec![watched.clone()], make).unwrap();
        fs::remove_file(&content).unwrap();
        fs::write(&watched, "changed").unwrap();
        assert_eq!(*source.current(), b"old");
        fs::write(&content, "new").unwrap();
        assert_eq!(*source.current(), b"new");
    }
}
