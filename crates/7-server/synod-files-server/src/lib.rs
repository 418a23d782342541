//! Files on the client port: one gRPC method for the SDK, and plain HTTP for everybody else.

mod console;
mod grpc;
mod http;
mod rights;
mod server;

pub use server::{PROTOCOL, service_options};
