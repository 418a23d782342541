//! Writes the results into a Markdown page, between `<!-- bench NAME -->` and `<!-- end -->`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::chart::{self, Bar};
use super::comparisons::Comparison;
use super::runs::Rates;
use crate::statistics::Spread;

/// One comparison with one number of clients.
pub struct Row {
    load: String,
    peer: &'static str,
    unit: &'static str,
    synod_rate: f64,
    equal: Against,
    defaults: Option<Against>,
}

struct Against {
    rate: f64,
    /// Of the runs in the same round.
    ratio: Spread,
}

impl Row {
    pub fn new(
        comparison: &Comparison,
        clients: u32,
        [peer, synod, defaults]: &Rates,
    ) -> Option<Row> {
        let median = |rates: &[f64]| Some(Spread::of(rates.iter().copied())?.median);
        let against = |rates: &[f64]| {
            let ratio = Spread::of(synod.iter().zip(rates).map(|(own, other)| own / other))?;
            Some(Against { rate: median(rates)?, ratio })
        };
        let (load, unit) = match (comparison.title, clients) {
            (title, 0) => (title.to_owned(), " MB/s"),
            (title, 1) => (format!("{title}, 1 client"), "/s"),
            (title, _) => (format!("{title}, {clients} clients"), "/s"),
        };
        Some(Row {
            load,
            peer: comparison.peer.name(),
            unit,
            synod_rate: median(synod)?,
            equal: against(peer)?,
            defaults: against(defaults),
        })
    }

    fn peers(&self) -> Vec<(String, &Against)> {
        match &self.defaults {
            None => vec![(self.peer.to_owned(), &self.equal)],
            Some(defaults) => vec![
                (format!("{}, syncing", self.peer), &self.equal),
                (format!("{}, defaults", self.peer), defaults),
            ],
        }
    }
}

pub fn table(rows: &[Row]) -> String {
    let mut table =
        "| Load | Synod | Peer | Its rate | Synod over the peer |\n|---|--:|---|--:|---|"
            .to_owned();
    for row @ Row { load, unit, .. } in rows {
        let mut own = format!("{load} | {}{unit}", rounded(row.synod_rate));
        for (peer, against) in row.peers() {
            let (rate, Spread { median, min, max }) = (rounded(against.rate), against.ratio);
            let ratio = format!("**{median:.2}** ({min:.2} to {max:.2})");
            table += &format!("\n| {own} | {peer} | {rate}{unit} | {ratio} |");
            own = "|".to_owned();
        }
    }
    table
}

/// Replaces the page's blocks, and the chart beside it.
pub fn write(path: &Path, method: &str, rows: &[Row]) -> Result<()> {
    let mut text = fs::read_to_string(path)?;
    for (name, body) in [("setup", method), ("comparisons", &table(rows))] {
        let marker = format!("<!-- bench {name} -->");
        let start =
            text.find(&marker).with_context(|| format!("{marker} is missing"))? + marker.len();
        let length = text[start..].find(END).with_context(|| format!("{marker} has no {END}"))?;
        text.replace_range(start..start + length, &format!("\n\n{body}\n\n"));
    }
    let mut bars = Vec::new();
    for row in rows {
        for (peer, against) in row.peers() {
            bars.push(Bar { label: format!("{}: {peer}", row.load), ratio: against.ratio });
        }
    }
    let images = path.with_file_name("images");
    fs::create_dir_all(&images)?;
    fs::write(images.join("benchmarks.svg"), chart::svg("Synod's rate over the peer's", &bars))?;
    Ok(fs::write(path, text)?)
}

/// To three digits, with separators. The others would be noise.
fn rounded(rate: f64) -> String {
    let step = 10_f64.powf(rate.log10().floor() - 2.0).max(1.0);
    let mut digits = format!("{:.0}", (rate / step).round() * step);
    for at in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(at, ',');
    }
    digits
}

const END: &str = "<!-- end -->";

#[cfg(test)]
mod tests {
    use super::super::comparisons::COMPARISONS;
    use super::*;
    use crate::work_dir::WorkDir;

    #[test]
    fn rates_have_three_digits() {
        let rates = [7.4, 999.6, 123_456.0, 1_236_000.0];
        assert_eq!(rates.map(rounded), ["7", "1,000", "123,000", "1,240,000"]);
    }

    #[test]
    fn the_page_gets_ratios_of_the_same_round_and_keeps_its_text() {
        let work = WorkDir::new(Some(&std::env::temp_dir())).unwrap();
        let path = work.absent("page.md").unwrap();
        let page =
            format!("# Benchmarks\n<!-- bench comparisons -->{END}<!-- bench setup -->{END}");
        fs::write(&path, page).unwrap();
        let rates = [vec![10.0, 100.0], vec![20.0, 400.0], vec![40.0, 800.0]];
        write(&path, "a method", &[Row::new(&COMPARISONS[0], 1, &rates).unwrap()]).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        for expected in [
            "| etcd put, 1 client | 210/s | etcd, syncing | 55/s | **3.00** (2.00 to 4.00) |",
            "| | | etcd, defaults | 420/s | **0.50** (0.50 to 0.50) |\n\n<!-- end -->",
            "a method",
            "# Benchmarks",
        ] {
            assert!(text.contains(expected), "{expected}");
        }
    }
}
