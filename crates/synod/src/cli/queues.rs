//! Prints the counts of task queues for `synod tasks status`.

use std::io::{Write, stdout};

use serde_json::Value;
use synod::client::{Consistency, Remote};
use synod::tasks::{Queue, TaskCounts};
use synod_tasks::QueueNames;

use super::connect::Cluster;
use super::output::{plain, print_objects, print_table};
use super::partitions::heading;
use super::{Outcome, teams};

pub async fn print_status(
    cluster: &Cluster,
    kv: &Remote,
    queue: Option<String>,
    json: bool,
) -> Outcome {
    let Some(name) = queue else { return print_all(cluster, kv, json).await };
    let counts = by_state(Queue::new(kv, &name)?.counts().await?);
    if json {
        return print_objects([object(name, counts)]);
    }
    Ok(counts.iter().try_for_each(|(state, count)| writeln!(stdout(), "{state:<8} {count}"))?)
}

async fn print_all(cluster: &Cluster, kv: &Remote, json: bool) -> Outcome {
    let prefix = match QueueNames::new(Consistency::Linearizable).next(kv).await {
        Ok(_) => String::new(),
        Err(error) => teams::own_prefix(cluster, error).await?,
    };
    let (mut names, mut all) =
        (QueueNames::with_prefix(Consistency::Linearizable, &prefix), Vec::new());
    while let Some(name) = names.next(kv).await? {
        // Any client can write keys under the prefix, and an invalid name is no queue.
        if let Ok(queue) = Queue::new(kv, &name) {
            all.push((name, by_state(queue.counts().await?)));
        }
    }
    if json {
        return print_objects(all.into_iter().map(|(name, counts)| object(name, counts)));
    }
    let mut lines = heading("QUEUE READY LATER WAITING RUNNING DEAD WORKERS");
    for (name, counts) in all {
        lines.push([&[plain(&name)][..], &counts.map(|(_, count)| count.to_string())].concat());
    }
    Ok(print_table(&mut stdout(), &lines)?)
}

fn by_state(counts: TaskCounts) -> [(&'static str, u64); 6] {
    [
        ("ready", counts.ready),
        ("later", counts.later),
        ("waiting", counts.waiting),
        ("running", counts.running),
        ("dead", counts.dead),
        ("workers", counts.workers),
    ]
}

fn object(queue: String, counts: [(&str, u64); 6]) -> Value {
    let mut object = Value::from_iter(counts);
    object["queue"] = queue.into();
    object
}
