//! Picks the bars of each chart from a benchmark's JSON figures.

use clap::ValueEnum;
use serde_json::Value;

use super::chart::Bar;
use crate::kv::requests::Load;
use crate::statistics::Spread;

/// Returns `None` if a figure is missing.
pub type Bars = fn(&Value) -> Option<Vec<Bar>>;

pub fn etcd(figures: &Value) -> Option<Vec<Bar>> {
    let mut bars = Vec::new();
    for cluster in figures["kv"]["clusters"].as_array()? {
        for load in Load::value_variants() {
            let Some(result) = cluster["results"]["loads"].get(load.key()) else { continue };
            let label = format!("{}: {}", count(&cluster["nodes"], "node"), load.name());
            bars.push(bar(label, &result["ratio"])?);
        }
    }
    Some(bars)
}

pub fn redis(figures: &Value) -> Option<Vec<Bar>> {
    let mut bars = Vec::new();
    for (system, nodes) in [("synod", "1 node"), ("synod, 3 nodes", "3 nodes")] {
        for row in
            figures["redis"]["speed"].as_array()?.iter().filter(|row| row["system"] == system)
        {
            bars.push(bar(format!("{nodes}: {}", row["case"].as_str()?), &row["ratio"])?);
        }
    }
    Some(bars)
}

pub fn kafka(figures: &Value) -> Option<Vec<Bar>> {
    let (rows, mut bars) = (figures["kafka"]["speed"]["produce"].as_array()?, Vec::new());
    for (system, name) in [("kafka-sync", "synced Kafka"), ("kafka", "default Kafka")] {
        for row in rows.iter().filter(|row| row["system"] == system) {
            let partitions = count(&row["partitions"], "partition");
            let label = format!("{name}: {}, {partitions}", row["producer"].as_str()?);
            bars.push(bar(label, &row["ratio"])?);
        }
    }
    Some(bars)
}

pub fn gateway(figures: &Value) -> Option<Vec<Bar>> {
    let mut bars = Vec::new();
    for (load, requests) in [("get", "HTTP GETs"), ("grpc", "gRPC calls")] {
        for (proxy, name) in [("Nginx", "nginx"), ("Haproxy", "HAProxy")] {
            let ratio = &figures["gateway"][load][proxy]["synod_over_it"];
            bars.push(bar(format!("{requests}: {name}"), ratio)?);
        }
    }
    Some(bars)
}

pub fn wordcount(figures: &Value) -> Option<Vec<Bar>> {
    let programs = figures["mapreduce"]["wordcount"]["programs"].as_object()?.iter();
    let mut bars =
        Vec::from_iter(programs.filter_map(|(name, own)| bar(name.clone(), &own["speed_ratio"])));
    bars.sort_by(|one, other| one.ratio.median.total_cmp(&other.ratio.median));
    Some(bars)
}

fn bar(label: String, ratio: &Value) -> Option<Bar> {
    let field = |name: &str| ratio[name].as_f64().filter(|ratio| *ratio > 0.0);
    Some(Bar {
        label,
        ratio: Spread { median: field("median")?, min: field("min")?, max: field("max")? },
    })
}

fn count(number: &Value, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
