//! Looks for the placement under which the observed statements cost least.
//!
//! For each possible shard key, it starts from what foreign keys require. It then takes the statements that
//! also use tables outside of the proposal, the most frequent first, and adds those tables if that pays. They
//! are added together, because a join gets cheaper only when all its tables are placed.

use std::collections::BTreeSet;

use super::{Proposal, ProposedTable, Workload};
use crate::{Distribution, ForeignKey};

impl Workload {
    /// The best proposal, and its rule: `rule` itself, unless one of `other_keys` is clearly better.
    pub fn choose(
        &mut self,
        foreign_keys: &[ForeignKey],
        table: &str,
        rule: &Distribution,
        other_keys: &[String],
    ) -> (Proposal, Distribution) {
        let mut search = |rule: &Distribution, reason: &str| {
            let first = ProposedTable::new(table, rule.key(), reason.to_owned());
            // A parent can be split or copied. Splitting may break its other children's keys.
            let [split, copied] = [true, false].map(|splits_parents| {
                Search { workload: &mut *self, foreign_keys, rule, splits_parents }
                    .run(first.clone())
            });
            if copied.is_clearly_better_than(&split) { copied } else { split }
        };
        let (mut best, mut best_rule) = (search(rule, "requested"), rule.clone());
        for other in other_keys.iter().map(|key| rule.with_key(key)) {
            let found = search(&other, "requested; this key suits the statements best");
            if found.cost < best.cost && found.is_clearly_better_than(&best) {
                (best, best_rule) = (found, other);
            }
        }
        for table in &mut best.proposal.tables {
            table.rows = self.tables.get(&table.name).map_or(0, |facts| facts.rows);
        }
        (best.proposal, best_rule)
    }
}

struct Search<'a> {
    workload: &'a mut Workload,
    foreign_keys: &'a [ForeignKey],
    rule: &'a Distribution,
    splits_parents: bool,
}

struct Candidate {
    proposal: Proposal,
    /// The number of obstacles, and that of large tables which it copies.
    flaws: (usize, usize),
    cost: u128,
}

impl Candidate {
    fn is_clearly_better_than(&self, other: &Candidate) -> bool {
        (self.flaws, self.cost + self.cost / 10) < (other.flaws, other.cost)
    }
}

impl Search<'_> {
    fn run(&mut self, first: ProposedTable) -> Candidate {
        let (mut best, mut tried) = (self.evaluate(vec![first]), BTreeSet::new());
        while tried.len() < JOINS_MAX
            && let Some(added) = self.next_join(&best.proposal, &mut tried)
        {
            let found = self.add(&best.proposal, added);
            if found.flaws <= best.flaws && found.cost < best.cost {
                best = found;
            }
        }
        best
    }

    /// Copies of the unsplit tables that one statement uses together with a split table of the proposal.
    fn next_join(
        &self,
        proposal: &Proposal,
        tried: &mut BTreeSet<Vec<String>>,
    ) -> Option<Vec<ProposedTable>> {
        let is_split = |name: &&String| proposal.find(name).is_some_and(|it| it.column.is_some());
        let is_open = |name: &&String| {
            proposal.find(name).is_none()
                && *self.workload.current.distribution(name) == Distribution::Unsharded
        };
        self.workload.shapes.iter().find_map(|shape| {
            let split = shape.tables.iter().find(is_split)?;
            let open = Vec::from_iter(shape.tables.iter().filter(is_open).cloned());
            let copy =
                |name: &String| ProposedTable::new(name, None, format!("joined with {split}"));
            (!open.is_empty() && tried.insert(open.clone()))
                .then(|| open.iter().map(copy).collect())
        })
    }

    /// Splits one added table after another if that is better than its copy. The best key of one may depend
    /// on that of the next, so there are two rounds.
    fn add(&mut self, proposal: &Proposal, added: Vec<ProposedTable>) -> Candidate {
        let tables = [proposal.tables.clone(), added].concat();
        let positions = proposal.tables.len()..tables.len();
        let mut best = self.evaluate(tables.clone());
        for at in positions.clone().chain(positions) {
            let ProposedTable { name, reason, .. } = &tables[at];
            for key in self.workload.keys(name, self.rule) {
                let mut changed = best.proposal.tables[..tables.len()].to_vec();
                changed[at] = ProposedTable::new(name, Some(&key), reason.clone());
                let found = self.evaluate(changed);
                if (found.flaws, found.cost) < (best.flaws, best.cost) {
                    best = found;
                }
            }
        }
        best
    }

    fn evaluate(&mut self, tables: Vec<ProposedTable>) -> Candidate {
        let workload = &mut *self.workload;
        let proposal = Proposal::new(
            &workload.current,
            self.foreign_keys,
            tables,
            self.rule,
            self.splits_parents,
        );
        workload.place(&proposal, self.rule);
        let (mut flaws, mut cost) = ((proposal.obstacles.len(), 0), 0);
        for table in &proposal.tables {
            let Some(facts) = workload.tables.get(&table.name) else { continue };
            let fits = workload.trial.distribution(&table.name).check(&facts.schema).is_ok();
            flaws.0 += usize::from(!facts.can_move || !fits);
            flaws.1 += usize::from(table.column.is_none() && facts.rows > COPIED_ROWS_MAX);
        }
        for shape in &mut workload.shapes {
            // Every statement costs at least 1, so those of unrelated tables add nothing.
            let extra = shape.cost(&workload.trial).saturating_sub(1);
            cost += u128::from(extra) * u128::from(shape.count);
        }
        Candidate { proposal, flaws, cost }
    }
}

/// A larger table is copied only if a foreign key requires it.
const COPIED_ROWS_MAX: u64 = 100_000;
/// The sets of tables that are tried for each shard key.
const JOINS_MAX: usize = 32;
