//! The fault search: the binary under damage, power loss, exhaustion, slowness, mistaken identity and age.
//!
//! Each test in these modules is one trial, whose seed chooses the fault. `cargo xtask faults` repeats them
//! with consecutive seeds. docs/reference/fault-trials.md states what each requires of a node.

mod age;
mod backups;
mod cluster;
mod coverage;
mod damage;
mod disk;
mod exhaustion;
mod file_damage;
mod identity;
mod links;
mod node;
mod operator;
mod power_loss;
mod slowness;
mod tasks;
mod trial;
mod unsynced;
