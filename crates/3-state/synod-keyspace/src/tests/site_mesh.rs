//! [`Sites`]: three to five linked sites with small batches, for seeded searches on the key `k`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use fastrand::Rng;
use synod_resp::sites::{Batch, PartitionStatus, SiteRequest, SiteResponse};
use synod_resp::{Protocol, Reply};

use super::partition::Partition;
use super::site_staging::run_when_merged;
use super::sites::{ROUNDS_TO_LINK, call, read_link, status};

/// At first, each site is linked to every other.
pub struct Sites {
    pub all: Vec<Partition>,
    pub rng: Rng,
    pub log: String,
    /// The pairs without a link, in both orders.
    unlinked: BTreeSet<(usize, usize)>,
    removals: BTreeMap<(usize, usize), u64>,
}

impl Sites {
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let new = |index| Partition::new(Protocol::Resp2, 1000 + index);
        let mut all = Vec::from_iter((0..rng.u64(3..=5)).map(new));
        for (index, site) in all.iter_mut().enumerate() {
            site.limit_batch_rows(rng.usize(1..=4));
            site.limit_merge_rows(rng.usize(1..=2));
            call(site, SiteRequest::Name(format!("site{index}")));
            call(site, SiteRequest::Declare { prefixes: ["k".into()].into(), is_dry_run: false });
        }
        let mut sites = Sites {
            all,
            rng,
            log: format!("seed {seed}"),
            unlinked: BTreeSet::new(),
            removals: BTreeMap::new(),
        };
        for (from, to) in sites.pairs() {
            sites.link(from, to);
        }
        if seed.is_multiple_of(2) {
            // Otherwise the first exchange of each link coincides with the writes.
            for (from, to) in sites.pairs().repeat(ROUNDS_TO_LINK) {
                sites.send(from, to);
            }
        }
        sites
    }

    pub fn link(&mut self, from: usize, to: usize) {
        let PartitionStatus { name, site, .. } = status(&mut self.all[to]);
        let link = self.link_of(from, to);
        call(&mut self.all[from], SiteRequest::Link { link, name, site });
    }

    /// Removes both ends of a link.
    pub fn unlink(&mut self, first: usize, second: usize) {
        self.log += &format!("\n{first} and {second} are unlinked");
        for (from, to) in [(first, second), (second, first)] {
            call(&mut self.all[from], SiteRequest::Unlink(format!("site{to}")));
            self.unlinked.insert((from, to));
            *self.removals.entry((from, to)).or_default() += 1;
        }
    }

    pub fn relink(&mut self, first: usize, second: usize) {
        self.log += &format!("\n{first} and {second} are linked");
        for (from, to) in [(first, second), (second, first)] {
            self.link(from, to);
            self.unlinked.remove(&(from, to));
        }
    }

    /// Exchanges changes until all tombstones that can be dropped are gone.
    pub fn collect_tombstones(&mut self) {
        (0..8).for_each(|_| self.exchange());
    }

    pub fn may_lose_one(&mut self) -> bool {
        self.all.len() > 3 || (self.all.len() == 3 && self.rng.u8(..4) > 0)
    }

    pub fn lose_one(&mut self) {
        self.all.pop();
        let name = format!("site{}", self.all.len());
        self.log += &format!("\n{name} is lost");
        for site in &mut self.all {
            call(site, SiteRequest::Unlink(name.clone()));
        }
    }

    pub fn converge(&mut self) {
        self.exchange();
        let shown = self.show();
        assert!(shown.iter().all(|own| *own == shown[0]), "{shown:?} after {}", self.log);
    }

    /// Lets a second pass, and sends batches until all links are idle.
    fn exchange(&mut self) {
        let now_ms = self.all.iter().map(|site| site.wall_clock_ms).max().unwrap();
        self.all.iter_mut().for_each(|site| site.wall_clock_ms = now_ms + 1000);
        self.show();
        let pairs = self.pairs();
        let mut is_idle = || pairs.iter().filter(|(from, to)| self.send(*from, *to)).count() == 0;
        // A version vector moves no cursor, and can follow the last changes in the next round.
        assert!((0..200).any(|_| is_idle() && is_idle()), "{}", self.log);
    }

    fn show(&mut self) -> Vec<[Reply; 3]> {
        let reads = ["pexpiretime k", "scard k", "get k"];
        self.all.iter_mut().map(|site| reads.map(|read| run_when_merged(site, read))).collect()
    }

    pub fn read_batch(&mut self, from: usize, to: usize) -> Batch {
        let link = self.link_of(from, to);
        let [sender, receiver] = self.all.get_disjoint_mut([from, to]).unwrap();
        read_link(sender, receiver, link)
    }

    /// Returns whether the cursor has moved, or the batch must be repeated.
    pub fn send(&mut self, from: usize, to: usize) -> bool {
        let batch = self.read_batch(from, to);
        let rows = Vec::from_iter(batch.changes.iter().map(|change| &change.member));
        self.log += &format!("\n{from} to {to}: {rows:?}");
        let unmoved = SiteResponse::Cursor(batch.after);
        call(&mut self.all[to], SiteRequest::Merge(batch)) != unmoved
    }

    pub fn run(&mut self, site: usize, line: &str) -> Reply {
        self.log += &format!("\n{site}: {line}");
        self.read(site, line)
    }

    /// Without an entry in the log.
    pub fn read(&mut self, site: usize, line: &str) -> Reply {
        run_when_merged(&mut self.all[site], line)
    }

    pub fn members(&mut self, site: usize) -> BTreeSet<Bytes> {
        let reply = self.read(site, "smembers k");
        let Reply::Array(members) = reply else { panic!("{}", self.log) };
        let name = |member| if let Reply::Bulk(name) = member { name } else { panic!() };
        members.into_iter().map(name).collect()
    }

    fn pairs(&self) -> Vec<(usize, usize)> {
        let sites = || 0..self.all.len();
        let pairs = sites().flat_map(|from| sites().map(move |to| (from, to)));
        pairs.filter(|pair| pair.0 != pair.1 && !self.unlinked.contains(pair)).collect()
    }

    pub fn random_pair(&mut self) -> (usize, usize) {
        self.rng.choice(self.pairs()).unwrap()
    }

    /// A link that was removed gets a new ID.
    fn link_of(&self, from: usize, to: usize) -> u64 {
        self.removals.get(&(from, to)).unwrap_or(&0) << 8 | 1 << from | 1 << to
    }
}
