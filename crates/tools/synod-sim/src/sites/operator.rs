//! [`Operator`] links and removes sites, restores them from backups, and runs the replicators.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use synod_redis::sites::{SiteError, declare, link, replicate, unlink};
use synod_resp::sites::LinkId;
use tokio::task::AbortHandle;

use super::network::Connection;
use super::oracle::{Command, KEYS, PREFIX};
use super::site::Backup;
use super::world::Shared;

/// The site that dials, which has the higher index, and the other one.
type Pair = (usize, usize);

pub struct Operator {
    world: Shared,
    rng: Rng,
    sites: usize,
    /// Connects all sites.
    topology: BTreeSet<Pair>,
    replicators: BTreeMap<Pair, Vec<AbortHandle>>,
    backups: BTreeMap<usize, Backup>,
}

impl Operator {
    pub fn new(world: Shared, mut rng: Rng) -> Self {
        let sites = world.lock().sites.len();
        let chain = (1..sites).map(|site| (site, site - 1));
        let topology = match rng.u32(..4) {
            0 => mesh(sites).collect(),
            1 => chain.collect(),
            2 => chain.chain([(sites - 1, 0)]).collect(),
            _ => {
                let core = rng.usize(1..sites);
                mesh(core).chain((core..sites).map(|edge| (edge, rng.usize(..core)))).collect()
            }
        };
        let (replicators, backups) = Default::default();
        Operator { world, rng, sites, topology, replicators, backups }
    }

    /// Declares the prefix and creates the links. If links change later, one site may start without any.
    pub async fn set_up(&mut self, changes_links: bool) {
        for site in 0..self.sites {
            let declared = declare(&[&self.connect(site, site)], &[PREFIX.into()].into()).await;
            declared.expect("there are no faults yet");
        }
        let late = (changes_links && self.rng.bool()).then(|| self.rng.usize(..self.sites));
        for pair in self.topology.clone() {
            if late != Some(pair.0) && late != Some(pair.1) {
                self.link(pair).await.expect("there are no faults yet");
            }
        }
    }

    /// Makes a random change, which a fault may leave incomplete.
    pub async fn change(&mut self) -> Result<(), SiteError> {
        let site = self.rng.usize(..self.sites);
        let other = (site + self.rng.usize(1..self.sites)) % self.sites;
        match self.rng.u32(..10) {
            0 => self.unlink(site, other).await?,
            1 => {
                for other in (0..self.sites).filter(|other| *other != site) {
                    self.unlink(other, site).await?;
                }
            }
            2 | 3 => {
                let mut world = self.world.lock();
                if let Some((index, backup)) = self.backups.pop_first() {
                    let (site, oracle) = world.stop_leader(index);
                    site.restore(oracle, backup);
                    oracle.count("restores");
                } else {
                    self.backups.insert(site, world.sites[site].backup());
                }
            }
            4 | 5 if self.sites > 2 => {
                let moved = self.move_behind_stalled_site().await;
                self.world.lock().stalled = None;
                moved?;
            }
            _ => {
                self.link(pair_of(site, other)).await?;
                self.world.lock().oracle.count("late_links");
            }
        }
        Ok(())
    }

    /// A site deletes its keys between two links, while its former neighbor has yet to relay them.
    async fn move_behind_stalled_site(&mut self) -> Result<(), SiteError> {
        let mut order = Vec::from_iter(0..self.sites);
        self.rng.shuffle(&mut order);
        let (mover, former, next) = (order[0], order[1], order[2]);
        for other in &order[2..] {
            self.unlink(mover, *other).await?;
        }
        self.link(pair_of(mover, former)).await?;
        self.link(pair_of(former, next)).await?;
        self.world.pause(STEP_MS).await;
        self.world.lock().stalled = Some(former);
        self.world.pause(STEP_MS).await;
        self.unlink(mover, former).await?;
        for key in 0..KEYS.len() {
            let mut world = self.world.lock();
            let (site, oracle) = world.site(mover);
            site.advance_model(oracle);
            if oracle.can_predict(&site.model, key, Command::Delete) {
                world.execute(mover, key, Command::Delete);
            }
        }
        self.world.pause(STEP_MS).await;
        self.link(pair_of(mover, next)).await?;
        self.world.pause(3 * STEP_MS).await;
        Ok(())
    }

    /// Completes the topology, and either completes or removes every other link.
    pub async fn repair(&mut self) -> Result<(), SiteError> {
        for pair @ (high, low) in mesh(self.sites) {
            if self.topology.contains(&pair)
                || (self.replicators.contains_key(&pair) && self.rng.bool())
            {
                self.link(pair).await?;
            } else {
                self.unlink(high, low).await?;
                self.unlink(low, high).await?;
                self.replicators.remove(&pair).iter().flatten().for_each(AbortHandle::abort);
            }
        }
        Ok(())
    }

    async fn link(&mut self, pair @ (high, low): Pair) -> Result<(), SiteError> {
        for (site, other) in [(high, low), (low, high)] {
            if self.is_linked_to_former_id(site, other) {
                self.unlink(site, other).await?;
            }
        }
        let (local, remote) = (self.connect(high, high), self.connect(high, low));
        let id = link(&local, &remote, self.rng.u64(1..)).await?;
        let mut tasks = Vec::new();
        for _ in 0..if self.rng.u32(..6) == 0 { 2 } else { 1 } {
            tasks.push(self.world.spawn(run_replicator(local.clone(), remote.clone(), id)));
            tasks.push(self.world.spawn(run_replicator(remote.clone(), local.clone(), id)));
        }
        self.replicators.insert(pair, tasks).iter().flatten().for_each(AbortHandle::abort);
        Ok(())
    }

    async fn unlink(&self, site: usize, other: usize) -> Result<(), SiteError> {
        let name = self.world.lock().sites[other].name.clone();
        if self.world.lock().sites[site].model.peer(&name).is_some() {
            unlink(&self.connect(site, site), &name).await?;
            self.world.lock().oracle.count("unlinks");
        }
        Ok(())
    }

    fn is_linked_to_former_id(&self, site: usize, other: usize) -> bool {
        let sites = &self.world.lock().sites;
        sites[site].model.peer(&sites[other].name).is_some_and(|id| id != sites[other].model.id)
    }

    fn connect(&self, from: usize, to: usize) -> Connection {
        Connection { world: self.world.clone(), from, to }
    }
}

async fn run_replicator(sender: Connection, receiver: Connection, link: LinkId) {
    let report = |outcome| {
        let (mut world, direction) = (sender.world.lock(), (sender.to, receiver.to));
        match outcome {
            Err(SiteError::Refused(_)) => world.refused.insert(direction),
            _ => world.refused.remove(&direction),
        };
    };
    match replicate(&sender, &receiver, link, 0, report).await {}
}

fn pair_of(site: usize, other: usize) -> Pair {
    (site.max(other), site.min(other))
}

fn mesh(sites: usize) -> impl Iterator<Item = Pair> {
    (0..sites).flat_map(|high| (0..high).map(move |low| (high, low)))
}

const STEP_MS: u64 = 1_000;
