//! Files in a cluster. [`Files`] lists, renames and removes them, an [`Upload`] writes one, and a
//! [`Download`] reads one.

pub use synod_files::{
    BlockingReader, Condition, ContentId, Download, FileError, FileInfo, Files, Layout, List,
    MAX_PAGE_ENTRIES, MAX_PATH_BYTES, Page, Rename, Transport, URL_PREFIX, Upload, Version,
    check_path, path_of_url,
};

#[doc(hidden)]
pub use synod_files::{
    CALL_PATH, Call, Chunk, Commit, MAX_CALL_BYTES, PERMISSION_PREFIX, RENEW_INTERVAL,
    WINDOW_CHUNKS, check_prefix, directory_prefix,
};
