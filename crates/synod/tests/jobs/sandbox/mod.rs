//! Ordinary programs as jobs on a secure node, with and without namespaces.

mod node;
mod programs;
mod shell;
