//! The packets of MySQL's client/server protocol, as plain types.
//!
//! Functions take and return payloads, without the four bytes of length and sequence number. Result sets
//! always have EOF packets, because `CLIENT_DEPRECATE_EOF` is never negotiated.

mod codec;
mod column;
mod error;
mod execute;
mod handshake;
mod response;
mod row;
#[cfg(test)]
mod tests;

pub use codec::{Reader, put_bytes, put_integer};
pub use column::{Column, ColumnType};
pub use error::{SqlError, code};
pub use execute::{Execute, Parameter, ParameterType, command};
pub use handshake::{Greeting, Login, capability};
pub use response::{OkPacket, PrepareOk, is_eof, status};
pub use row::{Cell, Format};
