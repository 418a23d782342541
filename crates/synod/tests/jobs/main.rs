//! MapReduce through the real binary: built-in and streaming jobs, workers, S3 and other engines.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod job_commands;
mod job_options;
mod jobs_command;
mod jobs_page;
mod key_jobs;
mod left_out;
mod mapreduce;
mod mrjob;
mod on_cluster;
mod on_engines;
mod own_jobs;
mod rights;
mod run_flags;
mod run_shows;
mod s3_jobs;
mod sandbox;
mod streaming;
mod workers;
