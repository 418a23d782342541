//! Uploads from HTML forms (PostObject): the body's framing, its fields, and the policy that limits them.

mod fields;
mod policy;
mod reader;

pub use fields::Form;
pub use reader::FormReader;
