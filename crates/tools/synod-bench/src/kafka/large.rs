//! Synod with one large partition: the time from a restart after `kill -9` to the first acknowledged
//! record, and the produce rate while a consumer reads from the start. Both begin with a cold page cache.

use anyhow::{Context, Result};
use serde_json::{Map, Value, json};

use super::Bench;
use super::broker::{Broker, System};
use super::generator::{Action, Outcome, Topic};
use crate::statistics::Spread;
use crate::table::Table;
use crate::targets::{LARGE_TOPIC_RESTART_SECONDS, PRODUCE_BESIDE_READER};

pub fn measure(bench: &Bench<'_>) -> Result<Value> {
    let Bench { options, generator, .. } = bench;
    let (megabytes, seconds) = (options.large_megabytes, options.seconds);
    let mut broker = Broker::start(System::Synod, bench)?;
    let topic = Topic { name: "large".to_owned(), partitions: 1, record_bytes: RECORD_BYTES };
    let records = u64::from(megabytes) * 1_000_000 / u64::from(RECORD_BYTES);
    eprintln!("bench: writing {megabytes} MB");
    let mut stored = generator.run(&broker, &topic, Action::Create)?.records;
    let fill = generator.run(&broker, &topic, Action::Fill { records })?;
    stored += fill.records;

    let [mut restarts, mut alone, mut beside, mut reads] = [const { Vec::new() }; 4];
    for round in 0..options.rounds {
        // Each kill follows writes, so each restart has a log to recover.
        let started = broker.restart()?;
        stored += generator.run(&broker, &topic, Action::Touch)?.records;
        restarts.push(started.elapsed().as_secs_f64());
        for has_reader in [round % 2 == 1, round % 2 == 0] {
            broker.evict_page_cache()?;
            let run = |action| generator.run(&broker, &topic, action);
            let (produced, read) = std::thread::scope(|scope| {
                let reader =
                    has_reader.then(|| scope.spawn(|| run(Action::Scan { records, seconds })));
                let produced = run(Action::Produce { seconds });
                (produced, reader.map(|reader| reader.join().expect("the reader does not panic")))
            });
            let produced = produced?;
            stored += produced.records;
            let rates = if has_reader { &mut beside } else { &mut alone };
            rates.push(megabytes_per_second(produced));
            reads.extend(read.transpose()?.map(megabytes_per_second));
        }
    }
    generator.run(&broker, &topic, Action::Consume { records: stored, seconds })?;

    let ratios = beside.iter().zip(&alone).map(|(beside, alone)| beside / alone).collect();
    let mut table = Table::new(1, &[&format!("one partition of {megabytes} MB"), "median (range)"]);
    let mut figures = Map::from_iter([("megabytes".to_owned(), json!(megabytes))]);
    for (name, runs, target) in [
        ("fill, MB/s", vec![megabytes_per_second(fill)], None),
        ("restart to first write, s", restarts, Some(LARGE_TOPIC_RESTART_SECONDS)),
        ("produce alone, MB/s", alone, None),
        ("produce beside the reader, MB/s", beside, None),
        ("reader, MB/s", reads, None),
        ("produce beside the reader over alone", ratios, Some(PRODUCE_BESIDE_READER)),
    ] {
        let spread = Spread::of(runs).context("nothing was measured")?;
        let verdict = target.map(|target| target.verdict(spread.median));
        table.row(vec![name.to_owned(), spread.to_string(), verdict.unwrap_or_default()]);
        figures.insert(name.to_owned(), spread.json());
    }
    print!("\n{table}");
    Ok(figures.into())
}

fn megabytes_per_second(outcome: Outcome) -> f64 {
    outcome.per_second() * f64::from(RECORD_BYTES) / 1e6
}

const RECORD_BYTES: u32 = 1024;
