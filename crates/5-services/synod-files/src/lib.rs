//! The Rust client for files in a cluster.
//!
//! [`Files`] lists, renames and removes files. An [`Upload`] writes one and a [`Download`] reads one, each
//! with a few chunks in flight. A file becomes visible when its upload has finished, and never changes
//! afterwards; another upload can replace it.

mod call;
mod client;
mod download;
pub mod objects;
mod remote;
mod upload;
mod window;

pub use call::{CALL_PATH, Call, NEW_FILES_PREFIX, PERMISSION_PREFIX, Transport};
pub use client::Files;
pub use download::{BlockingReader, Download};
pub use synod_request::files::*;
pub use upload::{RENEW_INTERVAL, Upload};

/// What precedes a path in jobs and on the command line.
pub const URL_PREFIX: &str = "synod://";

/// The most chunks that one upload or download has in flight.
pub const WINDOW_CHUNKS: usize = 4;

/// The path in `synod://PATH` or `synod:///PATH`. It is not validated.
#[must_use]
pub fn path_of_url(url: &str) -> Option<&str> {
    url.strip_prefix(URL_PREFIX).map(|path| path.strip_prefix('/').unwrap_or(path))
}
