//! Signatures of versions 2 and 4, in the `Authorization` header, a presigned URL or a form.

mod chunks;
mod claim;
mod form;
mod signer;
mod v2;
mod v4;

pub use chunks::ChunkSigner;
pub use claim::Signature;
pub use signer::RequestSigner;
