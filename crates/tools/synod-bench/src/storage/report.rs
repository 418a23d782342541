//! The figures of one run of a part, and the table over all its runs.

use anyhow::{Context, Result};
use serde_json::{Map, Value, json};

use crate::statistics::Spread;
use crate::table::Table;
use crate::targets::Target;

pub struct Report {
    pub workload: String,
    /// The heading of the column that Synod is compared with.
    pub peer: &'static str,
    /// The same rows in every run.
    pub rows: Vec<Row>,
}

pub struct Row {
    name: String,
    synod: f64,
    peer: Option<f64>,
    target: Option<Target>,
    ratio_target: Option<Target>,
}

impl Row {
    pub fn new(name: &str, synod: f64, peer: Option<f64>) -> Row {
        Row { name: name.to_owned(), synod, peer, target: None, ratio_target: None }
    }

    /// With a target for Synod's own figure.
    pub fn target(self, target: Target) -> Row {
        Row { target: Some(target), ..self }
    }

    /// With a target for Synod's figure over the peer's.
    pub fn ratio_target(self, target: Target) -> Row {
        Row { ratio_target: Some(target), ..self }
    }
}

/// Prints the medians and ranges, and returns them as JSON. Ratios are taken within each run.
pub fn print(runs: &[Report], is_judged: bool) -> Result<Value> {
    let first = runs.first().context("there was no run")?;
    let mut table = Table::new(1, &["", "synod", first.peer, "ratio"]);
    let mut figures = Map::new();
    let cell = |spread: Spread| {
        let decimals = if spread.median < 100.0 { 2 } else { 0 };
        match runs.len() {
            1 => format!("{:.decimals$}", spread.median),
            _ => format!("{spread:.decimals$}"),
        }
    };
    for (at, row) in first.rows.iter().enumerate() {
        let rows = || runs.iter().map(|run| &run.rows[at]);
        let synod = Spread::of(rows().map(|row| row.synod));
        let peer = Spread::of(rows().filter_map(|row| row.peer));
        let ratio = Spread::of(rows().filter_map(|row| Some(row.synod / row.peer?)));
        let judged = row.target.zip(synod).or(row.ratio_target.zip(ratio));
        let judged = judged.map(|(target, spread)| (target.of_job(is_judged), spread.median));
        let mut cells = vec![row.name.clone()];
        cells.extend([synod, peer, ratio].map(|spread| spread.map(cell).unwrap_or_default()));
        cells.extend(judged.map(|(target, figure)| target.verdict(figure)));
        table.row(cells);
        let [synod, peer, ratio] = [synod, peer, ratio].map(|spread| spread.map(Spread::json));
        let target = judged.map(|(target, figure)| target.json(figure));
        let columns = json!({ "synod": synod, "peer": peer, "ratio": ratio, "target": target });
        figures.insert(row.name.clone(), columns);
    }
    print!("\n{}\n{table}", first.workload);
    Ok(json!({ "workload": first.workload, "peer": first.peer, "figures": figures }))
}
