//! Files on the client port: one gRPC method for the SDK, and plain HTTP for everybody else.

mod add_only;
mod bucket_findings;
mod console;
mod grpc;
mod http;
mod lost_findings;
mod public;
mod rights;
mod server;

pub use http::{BufferError, BufferOptions, ChunkBuffer, download_body, parse_range};
pub use server::{FileAccess, PROTOCOL, service_options};
