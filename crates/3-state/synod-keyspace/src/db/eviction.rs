//! Evicts keys while the partition exceeds its share of `maxmemory`. Like Redis, it evicts the worst of a
//! sample. The deletions are in the patch, so replicas need not know the policy.

use bytes::Bytes;
use synod_resp::limits::DATABASES;
use synod_resp::partition::DbKey;

use super::usage::Usage;
use super::{Db, EventClass, Object, key_range_of};
use crate::error::Result;
use crate::hashing::SCAN_HASH_BYTES;
use crate::header::Database;
use crate::settings::Order;
use crate::tree::Tree;

#[derive(Default)]
pub(crate) struct Eviction {
    usage: Usage,
    /// When this leader first recorded an access.
    since_ms: Option<u64>,
    /// The last is evicted first.
    candidates: Vec<(Rank, DbKey)>,
    /// Keys are stored in order of their hash, so consecutive ones are a random sample.
    cursors: [Bytes; DATABASES as usize],
    /// The size that is left, while a large excess is evicted in steps. Writes are admitted meanwhile.
    pub backlog: Option<u64>,
}

/// Lower ones are evicted first. It ends with the object's ID, so keys without a recorded access go in the
/// order of their creation.
type Rank = (u64, u64, u64);

impl Db {
    pub fn is_over_quota(&self) -> bool {
        self.header.quota > 0 && self.header.bytes > self.header.quota / u64::from(self.partitions)
    }

    pub fn tracks_usage(&self) -> bool {
        matches!(self.settings.policy.order, Some(Order::Lru | Order::Lfu))
    }

    pub fn record_access(&mut self, name: &Bytes) -> Result<()> {
        if self.check_key_access(name).is_ok() && self.peek(name)?.is_some() {
            let (hash, now) = (self.usage_hash(name), self.now());
            self.eviction.since_ms.get_or_insert(now);
            self.eviction.usage.touch(hash, now, &mut self.rng);
        }
        Ok(())
    }

    pub(super) fn forget_access(&mut self, name: &[u8]) {
        let hash = self.usage_hash(name);
        self.eviction.usage.remove(hash);
    }

    /// The time of the last access, and the frequency.
    pub fn usage_of(&mut self, name: &[u8]) -> (u64, u64) {
        let (hash, now) = (self.usage_hash(name), self.now());
        let before_all = self.eviction.since_ms.get_or_insert(now).saturating_sub(1);
        self.eviction.usage.get(hash, now).unwrap_or((before_all, 0))
    }

    /// Only between commands. It frees at least what was added since its last step.
    pub fn evict(&mut self) -> Result<()> {
        let last_size = self.eviction.backlog.take().unwrap_or(u64::MAX);
        let cost_limit = self.cost + STEP_BYTES;
        while self.is_over_quota() && self.settings.policy.order.is_some() && !self.is_paused() {
            self.end_command();
            if self.cost > cost_limit && self.header.bytes < last_size {
                self.eviction.backlog = Some(self.header.bytes);
                break;
            }
            // A large key frees its space only as its garbage is collected.
            if !self.collect_next_garbage()?
                && (self.move_rules.is_read_only || !self.evict_one()?)
            {
                break;
            }
        }
        Ok(())
    }

    fn evict_one(&mut self) -> Result<bool> {
        for _ in 0..MAX_SAMPLES_PER_KEY {
            while let Some((rank, (db, name))) = self.eviction.candidates.pop() {
                if self.with_db(db, |db| db.evict_if_unchanged(&name, rank))? {
                    return Ok(true);
                }
            }
            self.choose_candidates()?;
        }
        Ok(false)
    }

    fn evict_if_unchanged(&mut self, name: &Bytes, rank: Rank) -> Result<bool> {
        let Some((_, object)) = self.rank(name)?.filter(|now| now.0 <= rank) else {
            return Ok(false);
        };
        self.remove(name, object)?;
        self.counters.evicted_keys += 1;
        self.signal_modified(name, EventClass::Evicted, "evicted");
        Ok(true)
    }

    fn choose_candidates(&mut self) -> Result<()> {
        let (policy, samples) = (self.settings.policy, self.settings.samples);
        let eligible = |own: Database| if policy.only_volatile { own.expiring } else { own.keys };
        let counts = self.header.databases.0.map(eligible);
        let (total, mut ranked) = (counts.iter().sum::<u64>(), Vec::new());
        for (count, db) in counts.into_iter().zip(0..).filter(|(count, _)| *count > 0) {
            let share = (CANDIDATES * samples as u64 * count).div_ceil(total);
            for name in self.with_db(db, |db| db.sample(share))? {
                let found = self.with_db(db, |db| db.rank(&name))?;
                ranked.extend(found.map(|(rank, _)| (rank, (db, name))));
            }
        }
        ranked.sort_unstable();
        ranked.dedup();
        if policy.order == Some(Order::Random) {
            self.rng.shuffle(&mut ranked);
        }
        ranked.truncate(ranked.len().div_ceil(samples));
        ranked.reverse();
        self.eviction.candidates = ranked;
        Ok(())
    }

    fn sample(&mut self, count: u64) -> Result<Vec<Bytes>> {
        let (id, index) = (self.database().id, self.caller.db as usize);
        if self.settings.policy.only_volatile {
            let (length, mut names) = (Tree(id).len(self)?, Vec::new());
            for number in 0..count.min(length) {
                // The earliest deadlines may all belong to keys that cannot be evicted.
                let is_earliest =
                    self.settings.policy.order == Some(Order::Ttl) && number < count / 2;
                let rank =
                    if length <= count || is_earliest { number } else { self.rng.u64(..length) };
                names.extend(
                    Tree(id).at(self, rank)?.map(|item| item.key.slice(size_of::<u64>()..)),
                );
            }
            return Ok(names);
        }
        let ((start, end), mut names, mut laps) = (key_range_of(id), Vec::new(), 0);
        while (names.len() as u64) < count && laps < 2 {
            let from = [&start[..], &self.eviction.cursors[index]].concat();
            let (cells, next) = self.list(&from, &end, count as usize)?;
            names.extend(cells.iter().map(|cell| cell.slice(start.len() + SCAN_HASH_BYTES..)));
            laps += u32::from(next.is_none());
            self.eviction.cursors[index] =
                next.map(|at| at.slice(start.len()..)).unwrap_or_default();
        }
        Ok(names)
    }

    /// `None` if the key cannot be evicted. Evicting a merging key would delete it at all sites.
    fn rank(&mut self, name: &Bytes) -> Result<Option<(Rank, Object)>> {
        let policy = self.settings.policy;
        let is_free = self.check_key_access(name).is_ok() && !self.is_merging(name);
        let is_eligible =
            |own: &Object| is_free && (!policy.only_volatile || own.expires_at.is_some());
        let Some(object) = self.peek(name)?.filter(is_eligible) else { return Ok(None) };
        let (accessed_at, frequency) = self.usage_of(name);
        let first = match policy.order {
            Some(Order::Lfu) => frequency,
            Some(Order::Ttl) => object.expires_at.unwrap_or(0),
            _ => 0,
        };
        Ok(Some(((first, accessed_at, object.id), object)))
    }

    fn usage_hash(&mut self, name: &[u8]) -> u64 {
        self.cache.hash(name) ^ self.database().id
    }
}

/// Keys are chosen this many at a time.
const CANDIDATES: u64 = 16;
const MAX_SAMPLES_PER_KEY: usize = 8;

/// As the store counts work: about a millisecond.
const STEP_BYTES: usize = 256 * 1024;
