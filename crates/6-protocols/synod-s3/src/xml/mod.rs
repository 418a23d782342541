//! Reads the XML of requests, and writes that of responses.

mod document;
mod element;

pub use document::{DECLARATION, Document, parsable};
pub use element::{Element, MAX_BYTES, malformed};
