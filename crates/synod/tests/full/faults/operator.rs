//! The operator's commands under the workloads' writes: to their end, interrupted, repeated, and with a node
//! restarted meanwhile.

mod backups;
mod moments;
