//! GET and SET on merging keys beside plain keys of the same site, in alternating runs.

use anyhow::{Context, Result};
use rustix::process::Signal;
use serde_json::{Map, Value, json};

use super::SiteOptions;
use super::pair::{MERGING, PLAIN, Pair, connect};
use crate::redis::cases::{CONNECTIONS, benchmark, fill};
use crate::statistics::Spread;
use crate::table::Table;
use crate::targets::{MERGING_GETS, MERGING_SETS};

pub fn measure(pair: &mut Pair, options: &SiteOptions, is_live: bool) -> Result<Value> {
    let (keys, port) = (options.keys / 10, pair.writer.port_of_leader()?);
    for prefix in [PLAIN, MERGING] {
        fill(&mut connect(&pair.writer)?, prefix, 0..keys)?;
    }
    pair.sync()?;
    if !is_live {
        pair.other.signal(Signal::STOP)?;
    }
    let mut table = Table::new(1, &["command", "plain/s", "merging/s", "ratio", ""]);
    let mut figures = Map::new();
    for (name, value, target) in [("GET", "", MERGING_GETS), ("SET", " abc", MERGING_SETS)] {
        let run = |kind: usize, requests: u64| {
            let command = format!("{name} {}:__rand_int__{value}", [PLAIN, MERGING][kind]);
            let (per_second, _) = benchmark(port, &command, 1, requests, keys)?;
            // The next run must not pay for merging the writes of this one.
            if is_live {
                pair.sync()?;
            }
            anyhow::Ok(per_second)
        };
        let mut rates = [run(0, WARM_UP_REQUESTS)?, run(1, WARM_UP_REQUESTS)?];
        let mut rounds = Vec::new();
        for round in 0..options.rounds as usize {
            for kind in [round % 2, 1 - round % 2] {
                rates[kind] = run(kind, rates[kind] as u64 * u64::from(options.seconds))?;
            }
            rounds.push([rates[0], rates[1], rates[1] / rates[0]]);
        }
        let spread = |at: usize| Spread::of(rounds.iter().map(|one| one[at])).context("no rounds");
        let (plain, merging, ratio) = (spread(0)?, spread(1)?, spread(2)?);
        table.row(vec![
            name.into(),
            format!("{plain:.0}"),
            format!("{merging:.0}"),
            ratio.to_string(),
            target.verdict(ratio.median),
        ]);
        let measured = json!({
            "plain": plain.json(), "merging": merging.json(), "ratio": ratio.json(),
            "target": target.json(ratio.median),
        });
        figures.insert(name.to_lowercase(), measured);
    }
    let other = if is_live { "merges on the same cores" } else { "is stopped" };
    print!(
        "\n{CONNECTIONS} connections, {keys} keys of each kind; the other site {other}\n{table}"
    );
    Ok(figures.into())
}

const WARM_UP_REQUESTS: u64 = 20_000;
