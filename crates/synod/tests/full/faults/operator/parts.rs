//! The commands that bring one part of a running cluster back, or delete it, while an application writes to
//! that very name.

mod application;
mod deletions;
mod kafka_clients;
mod part;
mod restores;
mod run;
