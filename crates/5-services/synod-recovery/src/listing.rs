//! [`Listing`]: which moments the files in a location can restore, and which files have expired.
//!
//! Times only choose among cuts. Whether a base leads to a cut follows from sequence numbers and revisions,
//! and the replay checks it by the log positions.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::wire;

use crate::names::{BaseName, ChainId, End, LogName};

/// A chain, a sequence number and a writer.
type Place = (ChainId, u64, u32);

/// The names of log files and bases.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// With their sizes.
    logs: BTreeMap<Place, (LogName, u64)>,
    pub bases: Vec<BaseName>,
}

/// The files that restore one cut.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    pub base: BaseName,
    /// In order. The last one ends at the cut.
    pub logs: Vec<LogName>,
}

/// Why the moment that was asked for cannot be restored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PlanError {
    /// There is no cut that early.
    TooEarly,
    /// A log file with a name like this one is missing.
    MissingLog(String),
    /// This chain has no base from before that moment.
    MissingBase(ChainId),
}

/// Moments that can be restored, a few seconds apart unless nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeRange {
    pub first_ms: u64,
    pub last_ms: u64,
}

wire!(struct TimeRange { first_ms, last_ms });

impl Plan {
    /// The file that ends at the cut.
    #[must_use]
    pub fn cut(&self) -> LogName {
        *self.logs.last().expect("a plan has a cut")
    }
}

impl Listing {
    /// Takes log files with their sizes, and bases.
    #[must_use]
    pub fn new(logs: impl IntoIterator<Item = (LogName, u64)>, bases: Vec<BaseName>) -> Self {
        Listing { logs: logs.into_iter().map(|log| (place(&log.0), log)).collect(), bases }
    }

    /// All log files, by chain and sequence number.
    pub fn logs(&self) -> impl DoubleEndedIterator<Item = &LogName> {
        self.logs.values().map(|(name, _)| name)
    }

    /// Leaves out the other log files.
    pub fn retain_logs(&mut self, is_kept: impl Fn(&LogName) -> bool) {
        self.logs.retain(|_, (name, _)| is_kept(name));
    }

    fn of_chain(
        &self,
        chain: ChainId,
        from: u64,
    ) -> impl DoubleEndedIterator<Item = &(LogName, u64)> {
        self.logs.range((chain, from, 0)..=(chain, u64::MAX, u32::MAX)).map(|(_, log)| log)
    }

    /// The file with the highest sequence number.
    #[must_use]
    pub fn last_of(&self, chain: ChainId) -> Option<LogName> {
        self.of_chain(chain, 0).next_back().map(|(name, _)| *name)
    }

    /// The size of a chain's log files.
    #[must_use]
    pub fn log_bytes(&self, chain: ChainId) -> u64 {
        self.of_chain(chain, 0).map(|(_, size_bytes)| size_bytes).sum()
    }

    /// The size of a listed file.
    #[must_use]
    pub fn size_of(&self, name: &LogName) -> u64 {
        self.logs.get(&place(name)).map_or(0, |(_, size_bytes)| *size_bytes)
    }

    fn predecessor(&self, name: &LogName) -> Option<&LogName> {
        self.logs.get(&place_before(name)).map(|(name, _)| name)
    }

    /// The files that lead to `last`, from the one with this sequence number on.
    pub fn path(&self, first_sequence: u64, last: &LogName) -> Result<Vec<LogName>, PlanError> {
        let (mut path, mut name) = (vec![*last], last);
        while name.sequence > first_sequence.max(1) {
            let missing = || PlanError::MissingLog(name.predecessor_pattern());
            name = self.predecessor(name).ok_or_else(missing)?;
            path.push(*name);
        }
        path.reverse();
        Ok(path)
    }

    /// The files that lead from a listed base to `last`.
    pub fn path_from(&self, base: &BaseName, last: &LogName) -> Result<Vec<LogName>, PlanError> {
        match self.bases.contains(base) {
            true => self.path(base.first_sequence, last),
            false => Err(PlanError::MissingBase(base.chain)),
        }
    }

    /// The newest base that is not ahead of this cut.
    fn base_of(&self, cut: &LogName) -> Option<&BaseName> {
        let earlier = |base: &&BaseName| base.chain == cut.chain && base.revision <= cut.revision;
        self.bases.iter().filter(earlier).max_by_key(|base| base.revision)
    }

    /// Chooses the last cut up to this time. It fails rather than choose an earlier one because of a missing
    /// file. A partial cut counts only if it is allowed.
    pub fn plan(&self, at_ms: u64, allows_partial: bool) -> Result<Plan, PlanError> {
        let counts = |end: End| end.is_complete() || (allows_partial && end == End::PartialCut);
        let cuts = self.logs().filter(|name| counts(name.end) && name.time_ms <= at_ms);
        let cut = cuts.max_by_key(|name| name.time_ms).ok_or(PlanError::TooEarly)?;
        let base = self.base_of(cut).ok_or(PlanError::MissingBase(cut.chain))?;
        let logs = self.path(base.first_sequence, cut)?;
        let later = self.of_chain(cut.chain, cut.sequence + 1).filter(|_| at_ms > cut.time_ms);
        for (name, _) in later {
            if self.predecessor(name).is_none() {
                return Err(PlanError::MissingLog(name.predecessor_pattern()));
            } else if name.time_ms > at_ms {
                break;
            }
        }
        Ok(Plan { base: base.clone(), logs })
    }

    /// Each complete cut by its time, and whether it can be restored.
    fn cuts(&self) -> Vec<(&LogName, bool)> {
        let (mut run_starts, mut cuts) = (BTreeMap::new(), Vec::new());
        for (at, (name, _)) in &self.logs {
            let start = run_starts.get(&place_before(name)).copied().unwrap_or(name.sequence);
            run_starts.insert(*at, start);
            if name.end.is_complete() {
                cuts.push((
                    name,
                    self.base_of(name).is_some_and(|base| start <= base.first_sequence),
                ));
            }
        }
        synod_base::sort::by_key(&mut cuts, |(name, _)| name.time_ms);
        cuts
    }

    /// The last complete cut up to this time that can be restored.
    #[must_use]
    pub fn last_reachable(&self, at_ms: u64) -> Option<LogName> {
        let found = self
            .cuts()
            .into_iter()
            .rfind(|(name, is_reached)| *is_reached && name.time_ms <= at_ms);
        found.map(|(name, _)| *name)
    }

    /// What can be restored, oldest first.
    #[must_use]
    pub fn ranges(&self) -> Vec<TimeRange> {
        let (mut ranges, mut previous) = (Vec::<TimeRange>::new(), None);
        for (name, is_reached) in self.cuts() {
            let continues = previous == Some(name.chain) && name.end == End::Cut;
            previous = is_reached.then_some(name.chain);
            match ranges.last_mut() {
                _ if !is_reached => {}
                Some(range) if continues => range.last_ms = name.time_ms,
                _ => ranges.push(TimeRange { first_ms: name.time_ms, last_ms: name.time_ms }),
            }
        }
        ranges
    }

    /// The last of these bases that leads to a cut up to this time. It makes the ones before it unnecessary
    /// for all later moments.
    #[must_use]
    pub fn oldest_needed(
        &self,
        from_ms: u64,
        is_own: impl Fn(&BaseName) -> bool,
    ) -> Option<&BaseName> {
        let cuts = self
            .cuts()
            .into_iter()
            .filter(|(name, is_reached)| *is_reached && name.time_ms <= from_ms);
        cuts.rev().filter_map(|(name, _)| self.base_of(name)).find(|base| is_own(base))
    }

    /// The log files from before this time that no listed base needs, in the cluster of the `current` chain.
    #[must_use]
    pub fn unused_logs(&self, current: ChainId, before_ms: u64) -> Vec<LogName> {
        let chains = BTreeSet::from_iter(self.logs().map(|name| name.chain));
        let mut unused = Vec::new();
        for chain in chains.into_iter().filter(|chain| chain.cluster == current.cluster) {
            let bases = self.bases.iter().filter(|base| base.chain == chain);
            let logs = self.of_chain(chain, 0).map(|(name, _)| *name);
            match bases.map(|base| base.first_sequence).min() {
                Some(first) => unused.extend(logs.filter(|name| name.sequence < first)),
                // The base of a chain that is still being written may be on its way.
                None if chain == current => {}
                None if self.last_of(chain).is_some_and(|last| last.time_ms >= before_ms) => {}
                None => unused.extend(logs),
            }
        }
        unused
    }
}

fn place(name: &LogName) -> Place {
    (name.chain, name.sequence, name.writer)
}

fn place_before(name: &LogName) -> Place {
    (name.chain, name.sequence - 1, name.previous_writer)
}

#[cfg(test)]
mod tests;
