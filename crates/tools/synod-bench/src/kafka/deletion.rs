//! The time of one request that deletes many topics, each with one partition and one record.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::Bench;
use super::broker::{Broker, System};
use super::generator::{Action, Topic};
use crate::statistics::Spread;
use crate::targets::DELETION_OVER_KAFKA;

pub fn measure(bench: &Bench<'_>) -> Result<Value> {
    let (synod, kafka) = (milliseconds(bench, System::Synod)?, milliseconds(bench, System::Kafka)?);
    let ratio = synod.median / kafka.median;
    println!("\nms to delete {TOPIC_COUNT} topics: Synod {synod:.0}, Kafka {kafka:.0}");
    println!("Synod over Kafka: {ratio:.2}  {}", DELETION_OVER_KAFKA.verdict(ratio));
    Ok(json!({
        "synod_ms": synod.json(), "kafka_ms": kafka.json(),
        "target": DELETION_OVER_KAFKA.json(ratio),
    }))
}

fn milliseconds(bench: &Bench<'_>, system: System) -> Result<Spread> {
    // Synod keeps the deleted topics, as it does by default.
    let broker = Broker::start_with(system, bench.synod, bench.work, &[])?;
    let mut runs = Vec::new();
    for round in 0..=bench.options.rounds {
        let topic = Topic { name: format!("round-{round}"), partitions: 1, record_bytes: 100 };
        bench.generator.run(&broker, &topic, Action::CreateMany { count: TOPIC_COUNT })?;
        broker.rest(Duration::from_secs(1))?;
        let action = Action::DeleteMany { count: TOPIC_COUNT };
        runs.push(bench.generator.run(&broker, &topic, action)?.seconds * 1e3);
    }
    // In the first round, Java loads its classes.
    Spread::of(runs.into_iter().skip(1)).context("no run")
}

const TOPIC_COUNT: u32 = 100;
