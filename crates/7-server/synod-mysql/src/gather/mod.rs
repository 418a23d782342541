//! Runs a statement on the primary shard, with temporary tables in place of the sharded ones. If one
//! of those has many rows, `broadcast` runs it on that table's shards instead.
//!
//! All rows are first read into temporary files, in the session's transaction. So the size limit is met
//! before anything is written, and the tables exist only while their connections are in use.

mod broadcast;
mod describe;
mod fetch;
mod load;
mod named_rows;
mod run;
mod skip_locked;
