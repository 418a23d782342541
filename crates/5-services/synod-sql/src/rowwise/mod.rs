//! Writes that the shards cannot run as they are. The router selects their rows, lets a server compute the
//! values to store, and applies those with simple statements. `route/rowwise.rs` makes the plans.

mod documents;
mod literal;
mod plan;
mod staging;
mod table;
mod text;

pub use literal::{Sql, column_literal};
pub(crate) use literal::{parameter_literal, quoted};
pub use plan::{Assignments, Origin, RowChange, RowInsert, RowSource, RowWrite, Template};
pub use staging::StagedInsert;
pub(crate) use staging::Staging;
pub use table::{ROW_NUMBER, RowTable};
pub(crate) use text::Parts;
