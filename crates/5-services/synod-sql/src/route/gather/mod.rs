//! Plans the queries that no merge can answer: the rows that they need are gathered in temporary tables on
//! the primary shard, whose server runs the query.
//!
//! Each reference to a table gets its own copy. A row is left out of a copy only if that cannot change the
//! result, given the copies made before. `analysis`, `conditions` and `page` find such rules, and `schedule`
//! chooses the order in which they are applied.
//!
//! A table of which many rows remain is not copied if the other copies can go to its shards (`broadcast`).
//! Otherwise the shards may reduce it first (`summary`).

mod analysis;
mod averages;
mod broadcast;
mod conditions;
mod fetch;
mod forecast;
mod keys;
mod names;
mod page;
mod reference;
mod relations;
mod schedule;
mod summary;
mod table;
mod text;
mod totals;
mod values;

pub use analysis::GatherOptions;
pub use broadcast::BroadcastJoin;
pub use fetch::{Fetch, FetchMode};
pub use schedule::Gathering;
pub use table::TemporaryTable;
