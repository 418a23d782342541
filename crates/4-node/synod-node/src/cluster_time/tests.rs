//! The rules of the comparison, on members that exchange readings without delay.

use std::time::Duration;

use synod_base::{Instant, NodeId};

use super::comparison::{ClockStatus, Comparison, Reading};

const DAY_MS: i64 = 86_400_000;
const START_MS: i64 = 20_000 * DAY_MS;

#[derive(Clone, Copy, PartialEq)]
enum State {
    Up,
    Down,
    ConfirmsPolls,
    IgnoresPolls,
}

struct Members {
    clocks: Vec<Comparison>,
    errors_ms: Vec<i64>,
    states: Vec<State>,
    elapsed_ms: i64,
}

fn id(index: usize) -> NodeId {
    NodeId(index as u64 + 1)
}

fn millis(count: i64) -> Duration {
    Duration::from_millis(count as u64)
}

impl Members {
    fn new(errors_ms: &[i64]) -> Self {
        let clocks = (0..errors_ms.len()).map(|index| Comparison::new(id(index), 1)).collect();
        let states = vec![State::Up; errors_ms.len()];
        Members { clocks, errors_ms: errors_ms.into(), states, elapsed_ms: 0 }
    }

    /// Returns the error of each running member's cluster time after this many turns of 100 ms.
    fn run(&mut self, turns: u32) -> Vec<Option<i64>> {
        let all = 0..self.clocks.len();
        let voters = Vec::from_iter(all.clone().map(id));
        let up = Vec::from_iter(all.clone().filter(|index| self.states[*index] == State::Up));
        for _ in 0..turns {
            self.elapsed_ms += 100;
            let now = Instant::ZERO + millis(self.elapsed_ms);
            for (clock, error_ms) in self.clocks.iter_mut().zip(&self.errors_ms) {
                clock.on_wall_clock(now, millis(START_MS + self.elapsed_ms + error_ms));
            }
            for &asker in &up {
                let Some(round) = self.clocks[asker].turn(now, &voters) else { continue };
                for peer in all.clone().filter(|peer| *peer != asker) {
                    let reading = self.clocks[peer].reading(now).unwrap();
                    match self.states[peer] {
                        State::Up => self.clocks[asker].on_reading(now, id(peer), round, reading),
                        State::ConfirmsPolls => self.clocks[asker].on_version(id(peer), false),
                        State::IgnoresPolls => self.clocks[asker].on_other_frame(id(peer)),
                        State::Down => {}
                    }
                }
            }
        }
        let error = |own: ClockStatus| own.time.as_millis() as i64 - START_MS - self.elapsed_ms;
        up.into_iter().map(|index| self.status(index).map(error)).collect()
    }

    fn status(&self, index: usize) -> Option<ClockStatus> {
        self.clocks[index].status(Instant::ZERO + millis(self.elapsed_ms))
    }
}

#[test]
fn outliers_use_the_median_and_the_others_their_own_clocks() {
    let mut members = Members::new(&[0, 300, -200, 30 * DAY_MS, -DAY_MS]);
    assert_eq!(members.run(1), [None; 5]);
    assert_eq!(members.run(1), [0, 300, -200, 0, 0].map(Some));
    let offsets = [0, 1, 3, 4].map(|index| members.status(index).unwrap().offset_ms);
    assert_eq!(offsets, [0, 0, 30 * DAY_MS, -DAY_MS]);
}

#[test]
fn a_clock_that_jumps_is_not_used_even_if_only_one_other_member_is_left() {
    let mut members = Members::new(&[0; 3]);
    members.run(2);
    members.states[2] = State::Down;
    for error_ms in [DAY_MS, -DAY_MS, 0] {
        members.errors_ms[0] = error_ms;
        assert_eq!(members.run(1), [None, Some(0)]);
        (0..150).for_each(|_| assert_eq!(members.run(1), [Some(0); 2]));
        assert_eq!(members.status(1).unwrap().is_disputed, error_ms != 0);
    }
}

#[test]
fn a_member_that_reaches_nobody_keeps_its_time_but_gets_no_new_one() {
    let mut members = Members::new(&[DAY_MS, 0, 0]);
    members.run(2);
    members.states[1..].fill(State::Down);
    assert_eq!(members.run(600), [Some(0)]);
    members.clocks[0] = Comparison::new(id(0), 2);
    assert_eq!(members.run(600), [None]);
}

#[test]
fn two_members_that_never_agreed_use_the_earlier_clock_until_a_third_decides() {
    let mut members = Members::new(&[-DAY_MS, 0, 0]);
    members.states[2] = State::Down;
    assert_eq!(members.run(5), [None; 2]);
    assert_eq!(members.run(10), [Some(-DAY_MS); 2]);
    assert!((0..2).all(|index| members.status(index).unwrap().is_disputed));
    members.states[2] = State::Up;
    assert_eq!(members.run(12), [Some(0); 3]);
}

#[test]
fn the_time_follows_when_all_clocks_are_set() {
    for count in 1..=3 {
        let mut members = Members::new(&vec![-DAY_MS; count]);
        for index in 0..count {
            members.run(12);
            members.errors_ms[index] = 0;
        }
        assert_eq!(members.run(12), vec![Some(0); count]);
    }
}

#[test]
fn peers_of_released_versions_do_not_stop_the_time() {
    for (state, turns) in [(State::ConfirmsPolls, 2), (State::IgnoresPolls, 32)] {
        let mut members = Members::new(&[0; 3]);
        members.states[1..].fill(state);
        assert_eq!(members.run(turns), [Some(0)]);
    }
}

#[test]
fn a_slow_answer_makes_no_outlier_and_an_extreme_one_is_outvoted() {
    let (mut clock, voters) = (Comparison::new(id(0), 1), [0, 1, 2].map(id));
    clock.on_wall_clock(Instant::ZERO, millis(START_MS));
    let (round, now) = (clock.turn(Instant::ZERO, &voters).unwrap(), Instant::ZERO + millis(4000));
    for (peer, wall_clock) in [(1, millis(START_MS)), (2, Duration::MAX)] {
        clock.on_reading(
            now,
            id(peer),
            round,
            Reading { wall_clock, majority_time: Some(wall_clock) },
        );
    }
    clock.turn(now, &voters);
    let status = clock.status(now).unwrap();
    assert_eq!((status.time, status.is_disputed), (millis(START_MS + 4000), false));
}
