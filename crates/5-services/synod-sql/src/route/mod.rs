//! Turns a statement into a plan.

mod change;
mod constant;
mod conversion;
mod create_select;
mod ddl;
mod definition;
mod extraction;
mod gather;
mod grouping;
mod insert;
mod insert_select;
mod labels;
mod locks;
mod migration;
mod new_rows;
mod no_rows;
mod placement;
mod planner;
mod point;
mod programs;
mod projection;
mod restriction;
mod rewrite;
mod rowwise;
mod scatter;
mod scope;
mod unique;
mod unread_rows;

pub use create_select::CreateSelect;
pub use gather::{BroadcastJoin, Fetch, FetchMode, GatherOptions, Gathering, TemporaryTable};
pub use insert::{check_id, wrong_value_count};
pub use migration::Migration;
pub use new_rows::NewRows;
pub use planner::{Distributed, Planner};
