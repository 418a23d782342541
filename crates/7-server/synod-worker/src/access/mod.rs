//! Who may read a job's map outputs, logs and error messages: those who have the job's permissions.
//!
//! Nodes decide that (`issuer.rs`), and give such a user the job's *token*. A worker gets a value derived
//! from it, so no secret goes to the address that a worker has registered. A dedicated worker asks a node
//! (`remote.rs`). etcd issues no tokens, and has its own rule (`etcd.rs`). Without authentication, tokens are
//! empty and nothing is checked.

mod cache;
mod call;
mod etcd;
mod issuer;
mod job_access;
mod remote;
mod token;

pub use call::AccessError;
pub use issuer::{TokenIssuer, has_job_permissions};
pub(crate) use job_access::{JobAccess, Viewer};
pub use remote::RemoteAccess;
pub use token::JOB_TOKEN_HEADER;
