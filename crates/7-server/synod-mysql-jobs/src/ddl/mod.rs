//! Schema changes of distributed tables.

mod attempt;
mod direct;
mod online;
mod record;
mod request;
mod row_checks;
mod trial;

pub use attempt::attempt;
pub use direct::{SchemaState, follow_schema, scan_tables};
pub use record::SchemaChange;
pub use request::run_ddl;
