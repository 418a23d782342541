//! One client that waits for each reply, so that no batch hides what a request costs.

pub mod clients;
pub mod instructions;
pub mod latency;
pub mod mysql;
mod subjects;

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Protocol {
    Redis,
    Etcd,
    Kafka,
    S3,
    Sql,
    Gateway,
}

const ALL_PROTOCOLS: &str = "redis,etcd,kafka,s3,sql,gateway";
