//! Chooses the tables that must move so that the servers can enforce every foreign key.
//!
//! A child is split along with its parent if it can be. Otherwise the parent is copied to all shards, which
//! suits every child. So there is always a result.

use std::collections::BTreeMap;

use crate::{Catalog, Distribution, ForeignKey, Schema, ShardFunction, ShardMap};

/// Tables with their new distributions.
pub type Moves = BTreeMap<String, Distribution>;

impl Catalog {
    /// Adds to `wanted` what `keys` require. The tables in `whole` cannot be split.
    pub fn moves_for(&self, keys: &[ForeignKey], mut wanted: Moves, whole: &[String]) -> Moves {
        let everywhere = Distribution::Copied(self.shards.keys().copied().collect());
        let mut moves = wanted.clone();
        loop {
            let target = |name: &str| moves.get(name).unwrap_or(self.distribution(name)).clone();
            let is_broken = |key: &&ForeignKey| {
                !key.child.contains('.')
                    && !key.parent.contains('.')
                    && target(&key.parent) != everywhere
                    && key.obstacle(&target(&key.child), &target(&key.parent)).is_some()
            };
            let Some(key) = keys.iter().find(is_broken) else { break };
            // A child that is split already keeps its column.
            if let Some(rule) = key.rule_for_child(&target(&key.parent))
                && self
                    .distribution(&key.child)
                    .key()
                    .is_none_or(|column| rule.with_key(column).is_same(&rule))
                && !moves.contains_key(&key.child)
                && !whole.contains(&key.child)
            {
                moves.insert(key.child.clone(), rule);
            } else if self.distribution(&key.parent).is_split() {
                // The tables that have followed it may now stay where they are.
                wanted.insert(key.parent.clone(), everywhere.clone());
                moves.clone_from(&wanted);
            } else {
                moves.insert(key.parent.clone(), everywhere.clone());
            }
        }
        moves.retain(|name, to| *self.distribution(name) != *to);
        moves
    }

    /// The moves that undo `moves`, also for the followers that these take along.
    pub fn moves_back(&self, moves: &Moves) -> Moves {
        let mut moved = Vec::from_iter(moves.clone());
        self.add_followers(&mut moved);
        moved.iter().map(|(name, _)| (name.clone(), self.distribution(name).clone())).collect()
    }
}

impl Distribution {
    /// Whether it has a shard key.
    pub fn is_split(&self) -> bool {
        matches!(self, Distribution::Sharded { .. })
    }

    /// The hash of `column` over the same shards, if that suits the table.
    pub fn by_hash_of(&self, column: &str, schema: &Schema) -> Option<Distribution> {
        let map = ShardMap { function: ShardFunction::Hash, shards: self.shards() };
        let rule = Distribution::Sharded { column: column.to_owned(), map };
        rule.check(schema).is_ok().then_some(rule)
    }
}
