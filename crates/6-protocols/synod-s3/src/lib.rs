//! S3's protocol as functions without IO. `synod-s3-server` connects them to a port and to the files.
//!
//! A [`Request`] names an [`Operation`] and may have a [`Signature`]. A [`Decoder`] takes the framing off
//! its body, and a [`Verifier`] checks the data against everything that the client has declared.

pub mod acl;
mod address;
mod checksum;
mod conditions;
mod cors;
pub mod dates;
mod decoder;
pub mod encoding;
mod error;
mod form;
mod lifecycle;
pub mod metadata;
mod minio;
pub mod multipart;
mod operation;
pub mod ownership;
mod policy;
mod public_access_block;
pub mod range;
mod request;
mod signature;
mod subresources;
mod tags;
#[cfg(test)]
mod tests;
mod unset;
mod verifier;
pub mod xml;

pub use address::{Hosts, check_bucket_name};
pub use checksum::{Algorithm, Checksum};
pub use conditions::{Precondition, evaluate_conditions};
pub use cors::CorsRules;
pub use decoder::{Decoder, Piece};
pub use error::{Code, Result, S3Error};
pub use form::{Form, FormReader};
pub use lifecycle::{DAY_MS, ExpiryClock, Lifecycle};
pub use operation::Operation;
pub use policy::{Action, Policy};
pub use public_access_block::PublicAccessBlock;
pub use request::{Request, check_version, normalize_key};
pub use signature::{ChunkSigner, RequestSigner, Signature};
pub use tags::Tags;
pub use unset::unset_setting;
pub use verifier::{Digests, Verifier};
