//! The HTTP/1.1 client. It runs in the task of the client's connection, and an idle connection is only a
//! socket. hyper's client needs a task, two channels and two buffers for each.

mod pool;
mod request;
mod response;
#[cfg(test)]
mod tests;
mod transfer;

pub(super) use pool::{Pool, is_silent};
pub(crate) use transfer::{Transfer, send};
