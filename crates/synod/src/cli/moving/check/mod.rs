//! `synod move check`: one module for each system fills a [`Report`], with requests that change nothing.

mod consul;
mod etcd;
mod kafka;
mod redis;
mod redis_sizes;
mod report;

use std::time::Duration;

use super::{Check, Outcome, System};
use crate::cli::connect::block_on;
use report::Report;

pub(super) fn check(system: System, Check { source, json }: &Check) -> Outcome {
    let mut report = Report::default();
    match system {
        System::Redis => redis::check(source, &mut report),
        System::Etcd => block_on(Box::pin(etcd::check(source, &mut report))),
        System::Kafka => block_on(Box::pin(kafka::check(source, &mut report))),
        System::Consul => block_on(Box::pin(consul::check(source, &mut report))),
    }?;
    report.print(*json)
}

const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 512 * 1024 * 1024;
/// The memory of a key in the index of the key-value store, without its name (docs/operations/sizing.md).
const INDEX_KEY_BYTES: u64 = 240;
