//! Runs the systems of a comparison in turns, because a machine's speed drifts.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

/// One of the systems in a comparison.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Side {
    /// The peer, with Synod's durability.
    Peer,
    Synod,
    /// The peer on its defaults, if they are less durable.
    DefaultPeer,
}

pub const TWO_SIDES: &[Side] = &[Side::Peer, Side::Synod];
/// Synod's run is next to both that it is compared with.
pub const THREE_SIDES: &[Side] = &[Side::Peer, Side::Synod, Side::DefaultPeer];

/// The rate of each run, indexed by [`Side`] and then by round.
pub type Rates = [Vec<f64>; 3];

/// Runs the rounds that `file` lacks, and adds each to it. Every other round has the reverse order.
pub fn alternate(
    sides: &[Side],
    rounds: u32,
    file: &Path,
    run: &mut dyn FnMut(Side) -> Result<f64>,
) -> Result<Rates> {
    let mut rates = load(file)?;
    for round in finished_rounds(&rates) + 1..=rounds {
        let mut order = sides.to_vec();
        if round.is_multiple_of(2) {
            order.reverse();
        }
        for side in order {
            let rate = run(side).with_context(|| format!("{side:?}, round {round}"))?;
            ensure!(rate > 0.0, "{side:?} has done no work");
            eprintln!("bench: round {round}: {side:?}: {rate:.0}/s");
            rates[side as usize].push(rate);
        }
        save(file, &rates)?;
    }
    Ok(rates)
}

pub fn finished_rounds(rates: &Rates) -> u32 {
    rates[Side::Synod as usize].len() as u32
}

pub fn load(file: &Path) -> Result<Rates> {
    if !file.exists() {
        return Ok(Rates::default());
    }
    serde_json::from_slice(&fs::read(file)?).with_context(|| file.display().to_string())
}

/// Keeps the earlier contents if the disk is full.
pub fn save(file: &Path, rates: &Rates) -> Result<()> {
    let partial = file.with_extension("partial");
    fs::write(&partial, serde_json::to_vec(rates)?)?;
    Ok(fs::rename(partial, file)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::work_dir::WorkDir;

    #[test]
    fn the_systems_take_turns_and_a_failure_repeats_only_its_round() {
        let work = WorkDir::new(Some(&std::env::temp_dir())).unwrap();
        let (file, mut count) = (work.absent("rates.json").unwrap(), 0);
        let mut run = |_| {
            count += 1;
            Ok(if count == 5 { 0.0 } else { f64::from(count) })
        };
        assert!(alternate(THREE_SIDES, 2, &file, &mut run).is_err());
        let rates = alternate(THREE_SIDES, 2, &file, &mut run).unwrap();
        assert_eq!(rates, [vec![1.0, 8.0], vec![2.0, 7.0], vec![3.0, 6.0]]);
    }
}
