//! Networking that servers, workers and protocols share: listening sockets, TLS, authentication, the port
//! that serves HTTP and gRPC, an HTTP client, and HTML.

pub mod accept;
pub mod api_error;
pub mod audit;
pub mod auth;
pub mod blocking;
pub mod cores;
pub mod der;
pub mod descriptors;
pub mod expiry;
pub mod grpc_frames;
pub mod html;
pub mod http_client;
pub mod listen;
pub mod log_limit;
pub mod metrics;
pub mod origin;
pub mod port;
pub mod preconditions;
pub mod response;
pub mod signals;
pub mod supervisor;
pub mod threads;
pub mod tls;
