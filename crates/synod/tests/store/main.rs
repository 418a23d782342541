//! The key-value store through the real binary: etcd's API and clients, the command line, TLS, users,
//! backups, coordination, bad input, and what released versions stored.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod auto_join;
mod backups;
mod bad_input;
mod cli;
mod commands;
mod coordination;
mod credentials;
mod etcd_clients;
mod etcdctl;
mod examples;
mod explain;
mod generate;
mod grammar;
mod growth;
mod ids;
mod json_api;
mod kv_conformance;
mod large_requests;
mod lost_data;
mod operators;
mod patroni;
mod preconditions;
mod reference;
mod reference_http;
mod released;
mod roles;
mod root_only;
mod self_tuning;
mod standard_input;
mod systemd;
mod tasks;
mod tasks_bad_records;
mod tasks_compacted;
mod tasks_model;
mod tls;
mod tls_cluster;
mod tls_version1;
mod tutorial;
mod up;
mod up_command;
mod users;
mod wal_dir;
