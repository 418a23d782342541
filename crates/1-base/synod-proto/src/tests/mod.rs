//! The generated code: its schema and its wire format.

mod schema;
mod wire;
