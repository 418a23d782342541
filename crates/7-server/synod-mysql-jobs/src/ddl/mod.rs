//! Schema changes of distributed tables.

mod attempt;
mod difference;
mod direct;
mod moves;
mod online;
mod placement;
mod record;
mod request;
mod row_checks;
mod stranded;
mod swap;
mod trial;

pub use attempt::attempt;
pub use direct::{SchemaState, follow_schema, scan_tables};
pub use moves::move_tables;
pub use placement::{Placement, find_placement};
pub use record::SchemaChange;
pub use request::run_ddl;
pub use stranded::{Stranded, find_stranded};
