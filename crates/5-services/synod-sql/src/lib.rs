//! Parses SQL statements, routes them to shards, and merges their results.
//!
//! [`Statement::parse`] reads a statement, [`Statement::plan`] decides what each shard runs, and a [`Merger`]
//! combines their rows. A query that cannot be merged runs on the rows of a [`Gathering`]. There is no IO.

mod arguments;
mod catalog;
mod changes;
mod character_set;
mod characteristics;
mod collation;
mod distribution;
mod document;
mod explain;
mod foreign_key;
mod id_series;
mod job_report;
mod key;
mod limits;
mod lookup;
mod merge;
mod moves;
mod orphans;
mod parent;
mod plan;
mod programs;
mod proposal;
mod quote;
mod route;
mod rowwise;
mod safeguards;
mod schema_comparison;
mod snapshot_mode;
mod statement;
mod substitution;
mod syntax;
#[cfg(test)]
mod tests;
mod text_keys;

pub use arguments::collated_argument;
pub use catalog::*;
pub use changes::Changes;
pub use character_set::CharacterSet;
pub use characteristics::Characteristics;
pub use collation::{AsciiWeights, KeyCollation};
pub use document::{document_literal, select_document};
pub use explain::explain;
pub use foreign_key::{ForeignKey, ReferenceAction};
pub use id_series::IdSeries;
pub use job_report::{JobReport, JobState};
pub use merge::{Merge, Merger, Step};
pub use moves::Moves;
pub use parent::{MAX_LOOKUP_KEYS, Parent, ParentShards};
pub use plan::*;
pub use programs::{
    Access, Argument, CopyNeeds, Effects, LoggedStatement, ObjectName, Program, ProgramKind,
    ProgramNeed, ProgramNeeds, ProgramReads, Programs, RoutineCall, RoutineReads, Routines,
    split_trigger,
};
pub use proposal::{
    Demand, Forecast, GROWTH, Input, MAX_SAMPLE_READS, Observed, Proposal, ProposedAction,
    ProposedTable, Risk, TableFacts, Traffic, TrafficLog, Workload,
};
pub use quote::{decode_name, hex_literal, quote_name, quote_text};
pub use route::wrong_value_count;
pub use route::{BroadcastJoin, Fetch, GatherOptions, Gathering, TemporaryTable};
pub use route::{CreateSelect, Migration, NewRows};
pub use rowwise::*;
pub use safeguards::{ColumnChange, RowCheck, Safeguards};
pub use snapshot_mode::{SnapshotMode, SnapshotModes};
pub use statement::Statement;
pub use syntax::{Command, StagedLoad, TransactionControl, XaVerb};
pub use text_keys::{TextKeys, WeightQuery};
