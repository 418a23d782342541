//! Files on a node, without sockets. [`FileService`] serves calls from the index and the chunk partitions,
//! and collects the chunks that no file needs. The simulator runs the same code.

mod collector;
mod expiry;
mod lost_files;
mod new_paths;
mod objects;
mod partitions;
mod quotas;
mod reading;
mod service;
mod settings;
mod uploaders;
mod uptime;

pub use lost_files::CheckedFiles;
pub use service::{FileService, ServiceOptions};
pub use synod_file_store::BucketReport;
