//! Schema changes and resharding of MySQL tables, as jobs that any node can resume.
//!
//! `docs/guides/sql-resharding.md` describes the method and the stored record.

mod binlog;
mod ddl;
mod definition;
mod error;
mod foreign_keys;
mod job;
mod jobs;
mod limits;
mod link;
mod programs;
mod reshard;
mod runner;

pub use ddl::{Placement, find_placement, move_tables, run_ddl};
pub use ddl::{SchemaState, Stranded, find_stranded, follow_schema};
pub use definition::{definition_hash, query_schema, with_next_id};
pub use job::job_stage;
pub use jobs::{abort_job, list_jobs};
pub use programs::{Definitions, Lookup, change_programs, refresh_programs};
pub use reshard::{propose, start_reshard};
pub use runner::run_jobs;
