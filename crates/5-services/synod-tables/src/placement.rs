//! Replica placement by consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam, 2018).
//!
//! A replica goes to the first node on the ring that is under its bound and in a zone with the fewest
//! replicas of its partition. Unlike in the paper, placement is incremental: recomputing it would cascade
//! overflow between existing nodes. A node under its share takes from the fullest node the partitions
//! nearest to it on the ring. Zone diversity has priority over balance.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::{GroupId, NodeId};

use crate::ring::{POINTS_PER_WEIGHT, Ring, position_of};

/// The fraction by which a node may exceed its share.
pub const EPSILON: f64 = 0.1;

/// A node that takes replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Host {
    pub id: NodeId,
    pub name: String,
    /// All nodes with an empty zone count as one zone.
    pub zone: String,
    /// At least 1.
    pub weight: u32,
}

/// The placement request of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    pub group: GroupId,
    /// The desired replica count.
    pub replicas: usize,
    /// The assigned nodes, preferred leader first.
    pub nodes: Vec<NodeId>,
}

/// The partitions that a placement leaves where they are, as totals.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Load {
    pub partitions: usize,
    /// How many replicas each node has, and of how many it is the preferred leader.
    nodes: BTreeMap<NodeId, [usize; 2]>,
}

impl Load {
    /// Counts a partition with these replicas once more, or with -1 once less.
    pub fn count(&mut self, nodes: &[NodeId], step: isize) {
        let add = |total: &mut usize| *total = total.saturating_add_signed(step);
        add(&mut self.partitions);
        for node in nodes {
            let [replicas, leads] = self.nodes.entry(*node).or_default();
            add(replicas);
            if *node == nodes[0] {
                add(leads);
            }
        }
    }

    fn replicas(&self, host: &Host) -> usize {
        self.nodes.get(&host.id).map_or(0, |[replicas, _]| *replicas)
    }

    fn leads(&self, host: &Host) -> usize {
        self.nodes.get(&host.id).map_or(0, |[_, leads]| *leads)
    }
}

/// The ring of these hosts.
#[must_use]
pub fn ring_of(hosts: &[Host]) -> Ring {
    Ring::new(hosts.iter().map(|host| (host.name.as_str(), host.weight * POINTS_PER_WEIGHT)))
}

/// The most replicas for a node with this share: (1 + ε) times, but no less than the next whole number.
#[must_use]
pub fn bound(share: f64) -> usize {
    (share * (1.0 + EPSILON)).floor().max(share.ceil()) as usize
}

/// How many replicas each host would have by its weight, given that none has two of a partition.
#[must_use]
pub fn shares(hosts: &[Host], claims: &[Claim]) -> Vec<f64> {
    shares_beside(hosts, claims, &Load::default())
}

fn shares_beside(hosts: &[Host], claims: &[Claim], others: &Load) -> Vec<f64> {
    let mut left: f64 = claims.iter().map(|claim| claim.replicas.min(hosts.len()) as f64).sum();
    left += hosts.iter().map(|host| others.replicas(host)).sum::<usize>() as f64;
    let mut weight: f64 = hosts.iter().map(|host| f64::from(host.weight)).sum();
    let mut heaviest: Vec<usize> = (0..hosts.len()).collect();
    synod_base::sort::by_key(&mut heaviest, |host| std::cmp::Reverse(hosts[*host].weight));
    let mut shares = vec![0.0; hosts.len()];
    for host in heaviest {
        let own = f64::from(hosts[host].weight);
        shares[host] = (left * own / weight).min((claims.len() + others.partitions) as f64);
        (left, weight) = (left - shares[host], weight - own);
    }
    shares
}

/// Assigns nodes to each claim with few moves. Idempotent, and does nothing without hosts.
pub fn place(hosts: &[Host], claims: &mut [Claim]) {
    place_around(hosts, claims, &BTreeSet::new());
}

/// Like [`place`]. The `pinned` groups count as load, but change only where they have lost a host.
pub(crate) fn place_around(hosts: &[Host], claims: &mut [Claim], pinned: &BTreeSet<GroupId>) {
    place_beside(hosts, claims, pinned, &Load::default());
}

/// Like [`place_around`], for some of the cluster's partitions.
pub(crate) fn place_beside(
    hosts: &[Host],
    claims: &mut [Claim],
    pinned: &BTreeSet<GroupId>,
    others: &Load,
) {
    if hosts.is_empty() || claims.is_empty() {
        return;
    }
    let mut assignment = Assignment::new(hosts, claims, pinned, others);
    for (number, claim) in claims.iter().enumerate() {
        assignment.trim(number, claim.replicas.max(1));
        assignment.fill(number, claim.replicas.min(hosts.len()));
        for host in &assignment.replicas[number] {
            assignment.held[*host].push(number);
        }
    }
    // First balance with the replicas that have to move anyway.
    while assignment.balance_one(|claim, host| !claims[claim].nodes.contains(&hosts[host].id)) {}
    while assignment.balance_one(|_, _| true) {}
    assignment.balance_leaders(others);
    for (claim, replicas) in claims.iter_mut().zip(assignment.replicas) {
        claim.nodes = replicas.into_iter().map(|host| hosts[host].id).collect();
    }
}

/// A placement in progress. Hosts and claims are identified by index.
struct Assignment<'a> {
    hosts: &'a [Host],
    shares: Vec<f64>,
    loads: Vec<usize>,
    /// The assigned hosts of each claim. `walks` lists all hosts in ring order for each claim.
    replicas: Vec<Vec<usize>>,
    walks: Vec<Vec<usize>>,
    /// For each host, all claims that may move, nearest on the ring first.
    nearest: Vec<Vec<usize>>,
    is_pinned: Vec<bool>,
    /// For each host, the claims that have or had a replica on it while balancing.
    held: Vec<Vec<usize>>,
}

impl<'a> Assignment<'a> {
    fn new(hosts: &'a [Host], claims: &[Claim], pinned: &BTreeSet<GroupId>, others: &Load) -> Self {
        let ring = ring_of(hosts);
        let known = |id: &NodeId| hosts.iter().position(|host| host.id == *id);
        let replicas: Vec<Vec<usize>> =
            claims.iter().map(|claim| claim.nodes.iter().filter_map(known).collect()).collect();
        let walks: Vec<Vec<usize>> =
            claims.iter().map(|claim| ring.walk(position_of(claim.group)).collect()).collect();
        let mut loads = Vec::from_iter(hosts.iter().map(|host| others.replicas(host)));
        replicas.iter().flatten().for_each(|host| loads[*host] += 1);
        let is_pinned = Vec::from_iter(claims.iter().map(|claim| pinned.contains(&claim.group)));
        let mut round: Vec<usize> = (0..claims.len()).filter(|claim| !is_pinned[*claim]).collect();
        round.sort_by_cached_key(|claim| position_of(claims[*claim].group));
        let mut nearest = vec![Vec::new(); hosts.len()];
        for (rank, claim) in (0..hosts.len()).flat_map(|r| round.iter().map(move |c| (r, *c))) {
            nearest[walks[claim][rank]].push(claim);
        }
        let shares = shares_beside(hosts, claims, others);
        let held = vec![Vec::new(); hosts.len()];
        Assignment { hosts, shares, loads, replicas, walks, nearest, is_pinned, held }
    }

    /// Drops a claim's surplus replicas, from its most used zone and there from the fullest host.
    fn trim(&mut self, claim: usize, wanted: usize) {
        while self.replicas[claim].len() > wanted {
            let rank = |host: &usize| {
                (self.in_zone(claim, *host), self.loads[*host] as f64 / self.shares[*host])
            };
            // Among equals this is the last, so the preferred leader stays.
            let surplus = self.replicas[claim].iter().copied().max_by(|a, b| {
                let (a, b) = (rank(a), rank(b));
                a.0.cmp(&b.0).then(a.1.total_cmp(&b.1))
            });
            let surplus = surplus.expect("it has more replicas than wanted");
            self.replicas[claim].retain(|host| *host != surplus);
            self.loads[surplus] -= 1;
        }
    }

    /// Adds what a claim lacks, and spreads it over the zones.
    fn fill(&mut self, claim: usize, wanted: usize) {
        while let Some(best) = self.best_free(claim) {
            let crowded = self.replicas[claim].iter().copied();
            let crowded =
                crowded.max_by_key(|host| (self.in_zone(claim, *host), self.loads[*host]));
            if self.replicas[claim].len() < wanted {
                self.replicas[claim].push(best);
                self.loads[best] += 1;
            } else if let Some(crowded) = crowded
                && !self.is_pinned[claim]
                && self.in_zone(claim, crowded) > self.in_zone(claim, best) + 1
            {
                self.move_replica(claim, crowded, best);
            } else {
                return;
            }
        }
    }

    fn best_free(&self, claim: usize) -> Option<usize> {
        let free = self.walks[claim].iter().copied().filter(|h| !self.replicas[claim].contains(h));
        let excess = |host: usize| (self.loads[host] + 1).saturating_sub(bound(self.shares[host]));
        free.min_by_key(|host| (self.in_zone(claim, *host), excess(*host)))
    }

    /// Replicas of a claim in the zone of this host.
    fn in_zone(&self, claim: usize, host: usize) -> usize {
        let zone = &self.hosts[host].zone;
        self.replicas[claim].iter().filter(|replica| self.hosts[**replica].zone == *zone).count()
    }

    fn move_replica(&mut self, claim: usize, from: usize, to: usize) {
        self.replicas[claim]
            .iter_mut()
            .filter(|replica| **replica == from)
            .for_each(|replica| *replica = to);
        self.loads[from] -= 1;
        self.loads[to] += 1;
        self.held[to].push(claim);
    }

    /// Moves one replica to a host under its share, or from one over its bound. False if none can move.
    fn balance_one(&mut self, may_move: impl Fn(usize, usize) -> bool) -> bool {
        let full = |host: usize, more: usize| (self.loads[host] + more) as f64 / self.shares[host];
        let mut emptiest: Vec<usize> = (0..self.hosts.len()).collect();
        emptiest.sort_by(|a, b| full(*a, 0).total_cmp(&full(*b, 0)));
        let pairs = emptiest.iter().flat_map(|to| emptiest.iter().rev().map(|from| (*from, *to)));
        let mut due = pairs.filter(|&(from, to)| {
            let is_over = |host: usize, more| self.loads[host] + more > bound(self.shares[host]);
            let is_wanted = full(to, 1) <= 1.0 + ROUNDING || (is_over(from, 0) && !is_over(to, 1));
            is_wanted && full(to, 1) + ROUNDING < full(from, 0)
        });
        let found = due.find_map(|(from, to)| {
            let is_same_zone = self.hosts[from].zone == self.hosts[to].zone;
            let is_movable = |&claim: &usize| {
                let replicas = &self.replicas[claim];
                (replicas.contains(&from) && !replicas.contains(&to) && may_move(claim, from))
                    && (is_same_zone || self.in_zone(claim, to) < self.in_zone(claim, from))
            };
            // Most pairs of hosts in different zones have none, which this short list shows sooner.
            self.held[from].iter().copied().find(is_movable)?;
            let claim = self.nearest[to].iter().copied().find(is_movable)?;
            Some((claim, from, to))
        });
        found.inspect(|&(claim, from, to)| self.move_replica(claim, from, to)).is_some()
    }

    /// Prefers as leaders the hosts with the fewest leaderships for their weight.
    fn balance_leaders(&mut self, others: &Load) {
        let mut leads = Vec::from_iter(self.hosts.iter().map(|host| others.leads(host) as u32));
        self.replicas.iter().for_each(|replicas| leads[replicas[0]] += 1);
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            let all = self.replicas.iter_mut().zip(&self.is_pinned);
            for (replicas, _) in all.filter(|(_, is_pinned)| !**is_pinned) {
                for other in 1..replicas.len() {
                    let (old, new) = (replicas[0], replicas[other]);
                    if (leads[new] + 1) * self.hosts[old].weight
                        < leads[old] * self.hosts[new].weight
                    {
                        replicas.swap(0, other);
                        (leads[old], leads[new]) = (leads[old] - 1, leads[new] + 1);
                        has_changed = true;
                    }
                }
            }
        }
    }
}

/// Shares that differ by less are equal.
const ROUNDING: f64 = 1e-9;

#[cfg(test)]
mod tests;
