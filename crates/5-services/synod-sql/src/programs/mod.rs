//! Views, stored routines, triggers and events, which live on the primary shard. Start reading at `program`.

mod calls;
mod comparisons;
mod definition;
mod inline;
mod literals;
mod logged;
mod needs;
mod obstacles;
mod program;
mod reach;
mod reads;
mod references;
mod router_tables;
mod routine_reads;
mod text;
mod view;

pub use calls::{Argument, RoutineCall};
pub(crate) use definition::Header;
pub use definition::split_trigger;
pub use logged::LoggedStatement;
pub use needs::{ProgramNeed, ProgramNeeds};
pub use program::{Access, Effects, ObjectName, Program, ProgramKind, Programs};
pub(crate) use reach::Reach;
pub use reads::ProgramReads;
pub(crate) use router_tables::is_router_database;
pub use routine_reads::{CopyNeeds, RoutineReads, Routines};
pub(crate) use text::Text;
