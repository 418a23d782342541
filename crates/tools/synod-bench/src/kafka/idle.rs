//! Synod's memory per idle partition. Each partition holds one record from an idempotent producer.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use super::Bench;
use super::broker::{Broker, System};
use super::generator::{Action, Topic};
use crate::table::megabytes;
use crate::targets::IDLE_TOPIC_PARTITION_KIB;

pub fn measure(bench: &Bench<'_>) -> Result<Value> {
    let count = bench.options.idle_partitions;
    let broker = Broker::start(System::Synod, bench)?;
    let create = |name, partitions| {
        bench.generator.run(&broker, &Topic { name, partitions, record_bytes: 100 }, Action::Create)
    };
    // The first topic pays the fixed costs.
    create("first".to_owned(), 1)?;
    broker.rest(REST_TIME)?;
    let (before, started) = (broker.process.resident_bytes(), Instant::now());
    for done in (0..count).step_by(PARTITIONS_PER_TOPIC as usize) {
        create(format!("idle-{done}"), PARTITIONS_PER_TOPIC.min(count - done))?;
    }
    let seconds = started.elapsed().as_secs_f64();
    broker.rest(REST_TIME)?;
    let (cpu, started) = (broker.process.cpu(), Instant::now());
    broker.rest(REST_TIME)?;
    let cores = broker.process.cpu().saturating_sub(cpu).div_duration_f64(started.elapsed());
    let after = broker.process.resident_bytes();
    // A broker that died would seem to use no memory.
    create("last".to_owned(), 1)?;
    let each = after.saturating_sub(before) as f64 / 1024.0 / f64::from(count);
    println!("\n{count} partitions with one record each, created in {seconds:.1} s");
    println!(
        "idle: {:.1}% of a core; memory from {} to {}",
        100.0 * cores,
        megabytes(before),
        megabytes(after)
    );
    println!("KiB per partition: {each:.1}  {}", IDLE_TOPIC_PARTITION_KIB.verdict(each));
    Ok(json!({
        "partitions": count, "creation_seconds": seconds, "cores": cores, "resident_bytes": after,
        "kib_per_partition": each, "target": IDLE_TOPIC_PARTITION_KIB.json(each),
    }))
}

const PARTITIONS_PER_TOPIC: u32 = 100;
const REST_TIME: Duration = Duration::from_secs(5);
