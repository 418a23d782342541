//! Sequences the passes of k-means and detects convergence.

use super::columns::Columns;
use super::first::MAX_K;
use super::options::{CENTRES, ITERATIONS, K, SEED, SEPARATOR};
use super::point::{Centres, read};
use super::{KMeans, KMeansAssign, KMeansCentres, KMeansStart};
use crate::builtin::field::separator;
use crate::error::JobError;
use crate::input_warnings::MALFORMED;
use crate::named_job::{JobOption, NamedJob, Options};
use crate::passes::{Pass, PassDone, Passes};
use crate::spec::JobSpec;
use std::collections::BTreeMap;

const DEFAULT_ITERATIONS: u64 = 20;
const MAX_ITERATIONS: u64 = 10_000;

pub(super) struct Rounds {
    spec: JobSpec,
    k: usize,
    iterations: u64,
    epsilon: f64,
    assign: bool,
    state: State,
}

enum State {
    Initial,
    Seeding,
    /// An iteration is running: its centres and its number.
    Iterating(Centres, u64),
}

impl Rounds {
    pub(super) fn new(spec: &JobSpec) -> Result<Rounds, JobError> {
        let options = Options::of::<KMeans>(spec)?;
        let given = options.text(CENTRES.name).is_some();
        let given = given.then(|| Centres::from_options(&options)).transpose()?;
        let k = match (options.number(K.name, 1..=MAX_K)?, &given) {
            (None, None) => return Err(options.bad(K.name, "the number of clusters")),
            (Some(k), Some(given)) if k != given.count() => {
                return Err(options.bad(
                    K.name,
                    &format!("{}, the number of points in `centres`", given.count()),
                ));
            }
            (k, given) => given.as_ref().map_or(k.unwrap_or(0), Centres::count),
        };
        options.number(SEED.name, 0..=u64::MAX)?;
        separator(&options)?;
        let iterations = options.number("iterations", 1..=MAX_ITERATIONS)?;
        Ok(Rounds {
            spec: spec.clone(),
            k,
            iterations: iterations.unwrap_or(DEFAULT_ITERATIONS),
            epsilon: options.number("epsilon", 0.0..=f64::MAX)?.unwrap_or(0.0),
            assign: options.flag("assign")?,
            state: given.map_or(State::Initial, |centres| State::Iterating(centres, 0)),
        })
    }

    /// A pass over the input.
    fn pass(&self, job: &str, options: &[(&str, String)], reduces: Option<u32>) -> JobSpec {
        let separator = self.spec.options.get_key_value(SEPARATOR.name);
        let options: BTreeMap<_, _> = options
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.clone()))
            .chain(separator.map(|(name, value)| (name.clone(), value.clone())))
            .collect();
        JobSpec { job: job.to_owned(), options, reduces, ..self.spec.clone() }
    }

    fn draw(&self) -> JobSpec {
        let seed = self.spec.options.get(SEED.name).cloned().unwrap_or_else(|| "0".to_owned());
        let options = [(K.name, self.k.to_string()), (SEED.name, seed)];
        self.pass(KMeansStart::NAME, &options, Some(1))
    }

    /// The pass with these centres.
    fn move_from(&mut self, centres: Centres, number: u64) -> Pass {
        let pass = self.pass(KMeans::NAME, &[(CENTRES.name, centres.text())], Some(1));
        self.state = State::Iterating(centres, number);
        Pass::More(pass)
    }

    fn last(&self, centres: &Centres, done: u64, before: &PassDone) -> JobSpec {
        let done = (ITERATIONS, done.to_string());
        if self.assign {
            let options = [(CENTRES.name, centres.text()), done];
            return self.pass(KMeansAssign::NAME, &options, Some(0));
        }
        let mut pass = before.input_of(&self.spec, KMeansCentres::NAME);
        pass.reduces = Some(1);
        pass.options.insert(done.0.to_owned(), done.1);
        pass
    }

    /// The centres that the first pass has drawn.
    fn drawn(&self, before: &PassDone) -> Result<Centres, JobError> {
        let lines = before.lines()?;
        if lines.len() < self.k {
            let counted = &before.summary.manifest.counters;
            let malformed = counted.user.get(MALFORMED).copied().unwrap_or(0);
            let what = format!(
                "cannot form {} clusters from only {} distinct points: request fewer clusters, or \
                 check the separator and the number format ({malformed} of {} lines are not valid \
                 points)",
                self.k,
                lines.len(),
                counted.map_records_in
            );
            return Err(JobError::BadSpec { what });
        }
        centres_of(lines.iter().map(Vec::as_slice))
    }
}

/// The centres that these lines hold.
fn centres_of<'l>(lines: impl Iterator<Item = &'l [u8]>) -> Result<Centres, JobError> {
    let mut points = Vec::new();
    for line in lines {
        let text = std::str::from_utf8(line).ok();
        points.push(text.and_then(read).expect("the pass before writes points"));
    }
    Centres::new(&points)
}

/// The centres in the output of a pass, in the order of their clusters.
fn moved_to(lines: &[Vec<u8>]) -> Result<Centres, JobError> {
    // One reduce task writes them in the order of their numbers.
    centres_of(lines.iter().map(|line| {
        let start = memchr::memrchr(b'\t', line).expect("a centre stands behind a tab");
        &line[start + 1..]
    }))
}

impl Passes for Rounds {
    fn next(&mut self, before: Option<&PassDone>) -> Result<Pass, JobError> {
        match (std::mem::replace(&mut self.state, State::Initial), before) {
            (State::Initial, _) => {
                self.state = State::Seeding;
                Ok(Pass::More(self.draw()))
            }
            (State::Seeding, Some(before)) => {
                let centres = self.drawn(before)?;
                Ok(self.move_from(centres, 1))
            }
            (State::Iterating(centres, 0), _) => Ok(self.move_from(centres, 1)),
            (State::Iterating(centres, number), Some(before)) => {
                let lines = before.lines()?;
                // Without any input there was no task to write them.
                let later = if lines.is_empty() { centres.clone() } else { moved_to(&lines)? };
                let is_enough = centres.moved(&later) <= self.epsilon;
                if is_enough || number == self.iterations {
                    return Ok(Pass::Last(self.last(&later, number, before)));
                }
                Ok(self.move_from(later, number + 1))
            }
            (State::Seeding | State::Iterating(..), None) => {
                unreachable!("a pass that was run is told")
            }
        }
    }
}

impl NamedJob for KMeans {
    const NAME: &'static str = "k-means";
    const ABOUT: &'static str =
        "cluster points, one line of numbers each (output: cluster, points, center)";
    const OPTIONS: &'static [JobOption] = &[
        K,
        SEED,
        CENTRES,
        SEPARATOR,
        JobOption::new("iterations", "N", "maximum number of passes; default: 20"),
        JobOption::new("epsilon", "X", "stop when no center moves further than X; default: 0"),
        JobOption::new("assign", "true", "output each line with its cluster; centers go to a file"),
    ];

    fn from_options(options: &Options<'_>) -> Result<Self, JobError> {
        let (centres, columns) = (Centres::from_options(options)?, Columns::from_options(options)?);
        Ok(KMeans { centres, columns })
    }

    fn passes(spec: &JobSpec) -> Result<Option<Box<dyn Passes>>, JobError> {
        Ok(Some(Box::new(Rounds::new(spec)?)))
    }
}
