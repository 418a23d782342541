//! Tables from the command line: rows, ranges that split and merge, nodes that come and go.

mod backup_schedules;
mod backups;
mod catalog;
mod commands;
mod feeds;
mod healing;
mod incremental_backups;
mod indexes;
mod key_restores;
mod lost_nodes;
mod members;
mod operator;
mod part_restores;
mod ranges;
mod recovery;
mod replication;
mod restarts;
mod team_restores;
mod transactions;
mod undelete;
mod writers;
