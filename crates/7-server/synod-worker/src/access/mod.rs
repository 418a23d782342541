//! Who may read a job's map outputs, logs and error messages: those who have the job's permissions.
//!
//! Nodes decide that (`issuer.rs`), and give such a user the job's *token*. A worker gets a value derived
//! from it, so no secret goes to the address that a worker has registered. A dedicated worker asks a node
//! (`remote.rs`). Without authentication, tokens are empty and nothing is checked.

mod call;
mod issuer;
mod job_access;
mod remote;

pub(crate) use call::AccessError;
pub use call::{JOB_TOKEN_HEADER, token_for_worker};
pub use issuer::{TokenIssuer, has_job_permissions};
pub(crate) use job_access::{JobAccess, Viewer};
pub use remote::request_job_token;
