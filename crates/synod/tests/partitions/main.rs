//! Partitioned data through the real binary: tables and the Redis protocol.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod clocks;
mod files;
mod kafka_clients;
mod memory;
mod redis;
mod redis_access;
mod redis_busy;
mod redis_caching;
mod redis_clients;
mod redis_following;
mod redis_import;
mod redis_large;
mod redis_monitoring;
mod redis_objects;
mod redis_rdb;
mod redis_sentinel;
mod redis_topology;
mod released_shards;
mod s3;
mod shop;
mod sites;
mod sql_admin;
mod sql_clients;
mod sql_ddl;
mod sql_differential;
mod sql_gathering;
mod sql_pools;
mod sql_programs;
mod sql_resharding;
mod sql_schema;
mod sql_sessions;
mod sql_snapshots;
mod sql_support;
mod sql_text_keys;
mod sql_transactions;
mod sql_writes;
mod storage;
mod table_api;
mod tables;
mod task_queues;
mod threads;
mod topic_jobs;
mod topic_tools;
mod topics;
