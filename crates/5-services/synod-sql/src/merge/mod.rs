//! Combines the rows of several shards into one result.

mod decimal;
mod formula;
mod group;
mod layout;
mod merger;
mod recipe;
mod value;

pub(crate) use decimal::Decimal;
pub(crate) use layout::is_string;
pub use merger::{Merger, Step};
pub use recipe::Merge;
pub(crate) use recipe::{Formula, Grouping, Padding, Part, Slot, SortKey, Total};
pub(crate) use value::Value;
