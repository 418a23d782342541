//! Files over HTTP. A URL that ends with a slash is a directory.

mod chunk_buffer;
mod chunks;
mod conditions;
mod download;
mod listing;
mod routes;
mod upload;

pub use chunk_buffer::{BufferError, BufferOptions, ChunkBuffer};
pub use chunks::download_body;
pub(crate) use routes::{routes, status_of, url_of};
pub use synod_s3::range::parse as parse_range;
