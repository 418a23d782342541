//! The progress of a schema change, and which shard needs the statement.
//!
//! DDL cannot commit together with a note that it ran. So the fingerprint of each shard's definitions is
//! stored first, and a shard whose fingerprint differs has the change. A statement that leaves the
//! definitions as they were, such as `TRUNCATE`, may run again after a crash.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use synod_mysql_shards::Variables;
use synod_sql::{Ddl, Safeguards, Schema, ShardId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::job::StoredError;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SchemaChange {
    /// Its statements are removed when the job ends.
    pub ddl: Ddl,
    /// Recognizes a repetition of the statement.
    pub statement_hash: u64,
    pub planned_at: u64,
    pub variables: Variables,
    /// In the order of the statements. Empty until the checks have passed.
    pub shards: Vec<Progress>,
    /// The earlier job whose partial change this one finishes.
    pub continues: Option<u64>,
    pub affected_rows: u64,
    /// The error of a statement that had an effect all the same, such as `DROP TABLE present, missing`.
    pub late_error: Option<StoredError>,
    /// Its checks are removed once they have passed.
    #[serde(default)]
    pub safeguards: Safeguards,
    /// Replaces the statements of a table that takes its columns from others.
    pub definition: Option<Vec<u8>>,
    /// The statement has yet to be tried on the rows of the later shards.
    #[serde(default)]
    pub needs_row_trial: bool,
    /// The table's new definition, as it has passed the checks.
    pub checked: Option<Schema>,
}

/// A shard's fingerprints.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Progress {
    pub shard: ShardId,
    pub before: u64,
    pub after: Option<u64>,
}

impl SchemaChange {
    pub fn new(ddl: Ddl, planned_at: u64, variables: Variables) -> Self {
        let statements = ddl.statements.iter();
        SchemaChange {
            statement_hash: statements.fold(0, |hash, (_, sql)| xxh3_64_with_seed(sql, hash)),
            ddl,
            planned_at,
            variables,
            shards: Vec::new(),
            continues: None,
            affected_rows: 0,
            late_error: None,
            safeguards: Safeguards::default(),
            definition: None,
            needs_row_trial: false,
            checked: None,
        }
    }

    /// Notes the fingerprints. A shard is skipped if it is still as an `earlier`, partial run left it.
    pub fn begin(&mut self, fingerprints: &[u64], earlier: &[Progress]) {
        let progress = |(shard, &now): (ShardId, &u64)| {
            let has_change = |old: &&Progress| {
                old.shard == shard
                    && old.after == Some(now)
                    && (old.before != now || self.ddl.is_swap)
            };
            *earlier.iter().find(has_change).unwrap_or(&Progress {
                shard,
                before: now,
                after: None,
            })
        };
        self.shards = self.shard_ids().into_iter().zip(fingerprints).map(progress).collect();
    }

    /// The position of the first shard that is not known to have the change.
    pub fn next(&self) -> Option<usize> {
        self.shards.iter().position(|progress| progress.after.is_none())
    }

    /// The tables that the statement names, without the related ones.
    pub fn tables(&self) -> BTreeSet<String> {
        let renamed = self.ddl.renames.iter().flat_map(|(old, new)| [old, new]);
        self.ddl.tables.iter().chain(renamed).cloned().collect()
    }

    pub fn shard_ids(&self) -> Vec<ShardId> {
        self.ddl.statements.iter().map(|(shard, _)| *shard).collect()
    }

    pub fn is_applied(&self) -> bool {
        !self.shards.is_empty() && self.next().is_none()
    }

    pub fn is_partial(&self) -> bool {
        self.applied_count() > 0 && !self.is_applied()
    }

    /// Whether some shards have lost values or names that the others still have.
    pub fn must_finish(&self) -> bool {
        let only_adds = self.ddl.renames.is_empty() && self.ddl.columns.is_empty();
        self.is_partial() && (self.ddl.is_truncate || !only_adds)
    }

    /// The shards that get the statement after the next one. If that one rejects it, nothing changes.
    pub fn later_shards(&self) -> Vec<ShardId> {
        self.shards.iter().filter(|it| it.after.is_none()).skip(1).map(|it| it.shard).collect()
    }

    pub fn has_row_checks(&self) -> bool {
        self.needs_row_trial || !self.safeguards.checks.is_empty()
    }

    pub fn phase(&self) -> String {
        match self.shards.len() {
            0 => "checking".to_owned(),
            count => format!("applied on {} of {count} shards", self.applied_count()),
        }
    }

    fn applied_count(&self) -> usize {
        self.shards.iter().filter(|progress| progress.after.is_some()).count()
    }
}

impl Progress {
    /// Notes the fingerprint of a shard on which no statement is running. Returns whether it has the change.
    pub fn observe(&mut self, fingerprint: u64) -> bool {
        self.after = Some(fingerprint).filter(|now| *now != self.before);
        self.after.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(renames: &[(&str, &str)]) -> SchemaChange {
        let ddl = Ddl {
            tables: vec!["t".to_owned()],
            statements: (0..3).map(|shard| (ShardId(shard), b"ALTER".to_vec())).collect(),
            renames: renames.iter().map(|(old, new)| (old.to_string(), new.to_string())).collect(),
            ..Ddl::default()
        };
        SchemaChange::new(ddl, 1, Variables::new())
    }

    /// A shard's fingerprint is how often it ran the statement. Crashes after `steps` statements and saves.
    fn run(stored: &mut SchemaChange, shards: &mut [u64], mut steps: usize) -> Option<()> {
        let mut change = stored.clone();
        while let Some(index) = change.next() {
            if !change.shards[index].observe(shards[index]) {
                steps = steps.checked_sub(1)?;
                shards[index] += 1;
                change.shards[index].observe(shards[index]);
            }
            steps = steps.checked_sub(1)?;
            *stored = change.clone();
        }
        Some(())
    }

    #[test]
    fn every_shard_runs_the_statement_once_wherever_the_runner_crashes() {
        for crashes in 0..49 {
            let (mut stored, mut shards) = (change(&[]), [0; 3]);
            stored.begin(&shards, &[]);
            for steps in [crashes / 7, crashes % 7, usize::MAX] {
                run(&mut stored, &mut shards, steps);
            }
            assert_eq!((shards, stored.is_applied()), ([1; 3], true));
        }
    }

    #[test]
    fn a_repetition_skips_the_shards_that_still_have_the_change() {
        let (mut first, mut second, mut shards) = (change(&[]), change(&[]), [0; 3]);
        first.begin(&shards, &[]);
        run(&mut first, &mut shards, 4);
        assert!(first.is_partial());
        // By hand, the second shard is reverted and the third is repaired.
        shards = [1, 0, 10];
        second.begin(&shards, &first.shards);
        run(&mut second, &mut shards, usize::MAX);
        assert_eq!(shards, [1, 1, 11]);
    }

    #[test]
    fn a_rename_must_finish_once_a_shard_has_it() {
        let (mut rename, mut shards) = (change(&[("a", "b")]), [0; 3]);
        rename.begin(&shards, &[]);
        assert!(!rename.must_finish());
        run(&mut rename, &mut shards, 2);
        assert!(rename.must_finish());
    }
}
