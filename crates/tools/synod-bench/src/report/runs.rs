//! Runs the systems of a comparison in turns, because a machine's speed drifts.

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

/// The order is reversed after each round.
pub fn alternate(
    sides: &[Side],
    rounds: u32,
    run: &mut dyn FnMut(Side) -> Result<f64>,
) -> Result<Rates> {
    let (mut order, mut rates) = (sides.to_vec(), Rates::default());
    for round in 1..=rounds {
        for &side in &order {
            let rate = run(side).with_context(|| format!("{side:?}, round {round}"))?;
            ensure!(rate > 0.0, "{side:?} has done no work");
            eprintln!("bench: round {round}: {side:?}: {rate:.0}/s");
            rates[side as usize].push(rate);
        }
        order.reverse();
    }
    Ok(rates)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_systems_take_turns_in_going_first() {
        let mut count = 0.0;
        let rates = alternate(THREE_SIDES, 2, &mut |_| {
            count += 1.0;
            Ok(count)
        });
        assert_eq!(rates.unwrap(), [vec![1.0, 6.0], vec![2.0, 5.0], vec![3.0, 4.0]]);
        assert!(alternate(TWO_SIDES, 1, &mut |_| Ok(0.0)).is_err());
    }
}
