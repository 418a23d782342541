//! Reads statements into trees that point at the original bytes. Nothing here depends on the tables.

mod command;
mod ddl;
mod expression;
mod lexer;
mod load;
mod parser;
mod rollbacks;
mod select;
mod session_command;
mod transaction_control;
mod tree;
mod write;

pub use expression::{CLOCKS, is_clock, is_volatile};
pub use lexer::{Span, Token, TokenKind, Word, tokenize};
pub use load::StagedLoad;
pub use parser::{Features, Parser};
pub use select::NAME_BYTES_MAX;
pub use session_command::{Command, XaVerb};
pub use transaction_control::TransactionControl;
pub use tree::*;
