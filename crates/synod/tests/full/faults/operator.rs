//! The operator's commands under the workloads' writes: to their end, interrupted, repeated, and with a node
//! restarted meanwhile.

mod addresses;
mod attempt;
mod backups;
mod changes;
mod copies;
mod lost_members;
mod moments;
mod moves;
mod parts;
mod recovery;
mod snapshots;
mod teams;
mod zones;
