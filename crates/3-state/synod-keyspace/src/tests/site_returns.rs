//! Sites that return with their data after their links were removed and tombstones were dropped.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::FormatVersion;
use synod_resp::Reply;
use synod_resp::sites::SiteRequest;

use super::site_mesh::Sites;
use super::sites::{call, copy, linked, status};
use super::words;

#[test]
fn a_member_never_appears_beside_one_that_its_writer_had_deleted() {
    for seed in synod_features::seeds(synod_features::by_tier(100, 3000)) {
        let (mut sites, mut set) = (Sites::new(seed), SetHistory::default());
        let (count, away) = (sites.all.len(), sites.all.len() - 1);
        set.play(&mut sites, 30);
        sites.converge();
        (0..away).for_each(|other| sites.unlink(away, other));
        set.play(&mut sites, 30);
        sites.collect_tombstones();
        for other in sites.rng.usize(..away)..away {
            sites.relink(away, other);
        }
        let steps = sites.rng.u32(..100);
        set.play(&mut sites, steps);
        if sites.rng.bool() {
            // Each side keeps what it has, as if the other were destroyed.
            (0..away).for_each(|other| sites.unlink(away, other));
            sites.collect_tombstones();
            (0..count).for_each(|site| set.check(&mut sites, site));
        } else {
            sites.converge();
            assert_eq!(sites.members(0), set.undeleted(), "{}", sites.log);
        }
    }
}

#[test]
fn deleted_increments_never_count_again_however_the_links_change() {
    for seed in synod_features::seeds(synod_features::by_tier(100, 3000)) {
        let mut sites = Sites::new(seed);
        let counter = sites.rng.choice(&COUNTERS).unwrap();
        let count = sites.all.len();
        for site in 0..count {
            for _ in 0..sites.rng.u32(..4) {
                let template = if sites.rng.u8(..4) == 0 { counter.assign } else { counter.add };
                let amount = sites.rng.i64(-1..=1) * 1000;
                sites.run(site, &template.replace('#', &amount.to_string()));
            }
        }
        sites.converge();
        let mut pairs = Vec::from_iter((0..count).flat_map(|a| (0..a).map(move |b| (a, b))));
        sites.rng.shuffle(&mut pairs);
        let removed = sites.rng.usize(1..=pairs.len());
        pairs[..removed].iter().for_each(|(a, b)| sites.unlink(*a, *b));

        // The deletion has seen none of the increments by 1.
        let deleter = sites.rng.usize(..count);
        sites.run(deleter, "del k");
        for site in 0..count {
            sites.collect_tombstones();
            sites.run(site, &counter.add.replace('#', "1"));
        }
        pairs.iter().for_each(|(a, b)| sites.unlink(*a, *b));
        sites.collect_tombstones();
        for site in 1..count {
            let other = sites.rng.usize(..site);
            sites.relink(site, other);
        }
        sites.converge();
        for site in 0..count {
            let expected = Reply::Bulk(count.to_string().into());
            assert_eq!(sites.read(site, counter.read), expected, "{}", sites.log);
        }
        sites.run(deleter, "del k");
        sites.collect_tombstones();
        let left = Vec::from_iter(sites.all.iter_mut().map(|site| status(site).elements));
        assert_eq!(left, vec![0; count], "{}", sites.log);
    }
}

#[test]
fn a_lost_site_leaves_only_the_tombstones_of_its_own_counters() {
    for (format, rows) in [(FormatVersion::V4, 0), (FormatVersion::V5, 1)] {
        let mut sites = Sites::new(0);
        sites.all.iter_mut().for_each(|site| site.on_format(format));
        let lost = sites.all.len() - 1;
        for line in ["incr k1", "set k2 5", "sadd k3 a", "hset k4 a 5"] {
            sites.run(lost, line);
        }
        sites.converge();
        sites.lose_one();
        sites.run(0, "incr k5");
        sites.converge();
        assert_eq!(sites.run(1, "del k1 k2 k3 k4 k5"), Reply::Int(5));
        sites.collect_tombstones();
        for site in &mut sites.all {
            let left = status(site);
            assert_eq!((left.elements, left.tombstones), (rows, rows));
        }
    }
}

#[test]
fn an_edge_that_recreates_an_old_tombstone_gets_the_newer_one_again() {
    let mut sites = (0..).map(Sites::new).find(|sites| sites.all.len() == 4).unwrap();
    let [writer, hub, edge, away] = [0, 1, 2, 3];
    sites.run(writer, "incr k");
    sites.converge();
    (0..away).for_each(|other| sites.unlink(away, other));
    sites.unlink(writer, edge);
    sites.run(writer, "set k new");
    sites.run(writer, "del k");
    while sites.send(writer, hub) {}
    // The writer acknowledges nothing meanwhile, so the hub keeps its tombstone.
    let exchange = |sites: &mut Sites, others: &[usize]| {
        for other in others.repeat(8) {
            sites.all.iter_mut().for_each(|site| site.wall_clock_ms += 1000);
            while sites.send(other, edge) | sites.send(edge, other) {}
        }
    };
    exchange(&mut sites, &[hub]);
    assert_eq!([hub, edge].map(|site| status(&mut sites.all[site]).tombstones), [1, 0]);
    sites.relink(away, edge);
    exchange(&mut sites, &[hub, away]);
    sites.collect_tombstones();
    let left = Vec::from_iter(sites.all.iter_mut().map(|site| status(site).elements));
    assert_eq!(left, [0; 4], "{}", sites.log);
}

#[test]
fn a_closed_tombstone_replaces_the_open_one_that_a_first_exchange_has_staged() {
    let mut sites = (0..).map(Sites::new).find(|sites| sites.all.len() == 4).unwrap();
    let [writer, neighbor, hub, edge] = [0, 1, 2, 3];
    for (a, b) in [(writer, hub), (writer, edge), (neighbor, edge)] {
        sites.unlink(a, b);
    }
    sites.run(writer, "zadd k 1 deleted 2 kept");
    sites.converge();
    sites.unlink(writer, neighbor);
    sites.run(hub, "zrem k deleted");
    sites.collect_tombstones();
    // The edge closes the tombstone and drops it. The hub still has the open one.
    sites.unlink(hub, edge);
    sites.relink(writer, edge);
    sites.collect_tombstones();
    sites.unlink(writer, edge);
    sites.relink(hub, edge);
    sites.relink(writer, neighbor);
    // The edge sends nothing meanwhile, so its first exchange does not end.
    for (from, to) in [(hub, edge), (writer, neighbor), (neighbor, hub)].repeat(20) {
        sites.all[to].wall_clock_ms += 1000;
        while sites.send(from, to) | (to != edge && sites.send(to, from)) {}
    }
    sites.collect_tombstones();
    let left = Vec::from_iter(sites.all.iter_mut().map(|site| status(site).tombstones));
    assert_eq!(left, [0; 4], "{}", sites.log);
}

#[test]
fn the_keys_of_a_first_exchange_are_merged_in_steps_that_outlast_a_leader() {
    let mut sites = Sites::new(0);
    let away = sites.all.len() - 1;
    let keys = Vec::from_iter((0..20).map(|index| format!("k{index}")));
    keys.iter().for_each(|key| drop(sites.run(0, &format!("set {key} old"))));
    sites.converge();
    (0..away).for_each(|other| sites.unlink(away, other));
    keys.iter().for_each(|key| drop(sites.run(0, &format!("set {key} new"))));
    sites.run(0, "set k-added new");
    sites.relink(away, 0);
    let count_new = |sites: &mut Sites| {
        let is_new = |key: &&String| sites.read(away, &format!("get {key}")) == "new".into();
        keys.iter().filter(is_new).count()
    };
    while sites.send(0, away) {}
    assert_eq!(sites.run(away, "get k-added"), Reply::from("new"));
    assert_eq!(count_new(&mut sites), 0);
    sites.all[away].wall_clock_ms += 5000;
    sites.send(0, away);
    assert!(status(&mut sites.all[away]).links[0].lag_ms >= 5000);
    while sites.send(away, 0) {}
    while count_new(&mut sites) == 0 {
        assert!(sites.send(0, away));
    }
    assert!(count_new(&mut sites) <= 2);
    sites.all[away].change_leader();
    sites.converge();
    assert_eq!(count_new(&mut sites), keys.len());
}

#[test]
fn a_delayed_batch_without_the_recreated_tombstones_merges_no_staged_key() {
    let mut sites = Sites::new(0);
    let away = sites.all.len() - 1;
    sites.all.iter_mut().for_each(|site| site.limit_batch_rows(100));
    sites.all[away].limit_merge_rows(1);
    let write = |sites: &mut Sites, member: &str| {
        (0..5).for_each(|key| drop(sites.run(0, &format!("sadd k{key} {member}"))));
    };
    write(&mut sites, "old");
    sites.converge();
    (0..away).for_each(|other| sites.unlink(away, other));
    sites.run(0, "del k0 k1 k2 k3 k4");
    sites.collect_tombstones();
    write(&mut sites, "new");
    sites.relink(away, 0);
    while sites.send(0, away) {}
    let delayed = sites.read_batch(0, away);
    while sites.send(away, 0) {}
    sites.send(0, away);
    for _ in 0..20 {
        call(&mut sites.all[away], SiteRequest::Merge(delayed.clone()));
    }
    for key in 0..5 {
        assert_eq!(sites.read(away, &format!("scard k{key}")), Reply::Int(1));
    }
}

#[test]
fn a_full_site_frees_the_scores_that_it_has_deleted() {
    let [mut a, mut b] = linked(1000);
    a.run(&words("zadd k 1 a 2 b"));
    copy(&mut a, &mut b);
    a.is_disk_full = true;
    a.run(&words("del k"));
    for _ in 0..3 {
        copy(&mut a, &mut b);
        b.bytes_at_rest();
        copy(&mut b, &mut a);
        a.bytes_at_rest();
    }
    assert_eq!([status(&mut a).elements, status(&mut b).elements], [0, 0]);
}

#[test]
fn tombstones_that_stay_do_not_delay_the_others() {
    let [mut a, mut b] = linked(1000);
    (0..5000).for_each(|member| drop(a.run(&words(&format!("zincrby k 1 {member}")))));
    copy(&mut a, &mut b);
    call(&mut b, SiteRequest::Unlink("a".into()));
    b.run(&words("del k"));
    b.bytes_at_rest();
    for _ in 0..10 {
        b.run(&words("set other 1"));
        b.run(&words("del other"));
        b.wall_clock_ms += 250;
        assert!((0..100).any(|_| status(&mut b).tombstones == 5000));
    }
}

/// Commands, with `#` for the amount.
struct Counter {
    assign: &'static str,
    add: &'static str,
    read: &'static str,
}

static COUNTERS: [Counter; 3] = [
    Counter { assign: "set k #", add: "incrby k #", read: "get k" },
    Counter { assign: "hset k f #", add: "hincrby k f #", read: "hget k f" },
    Counter { assign: "zadd k # m", add: "zincrby k # m", read: "zscore k m" },
];

/// The writes to a set in which each member is added once.
#[derive(Default)]
struct SetHistory {
    /// For each member, those that its site had deleted before.
    added: BTreeMap<Bytes, BTreeSet<Bytes>>,
    /// By site.
    deleted: BTreeMap<usize, BTreeSet<Bytes>>,
}

impl SetHistory {
    fn play(&mut self, sites: &mut Sites, steps: u32) {
        for _ in 0..steps {
            let ((from, to), site) = (sites.random_pair(), sites.rng.usize(..sites.all.len()));
            let deleted = self.deleted.entry(site).or_default();
            match sites.rng.u32(..20) {
                0..4 => {
                    let member = self.added.len().to_string();
                    sites.run(site, &format!("sadd k {member}"));
                    self.added.insert(member.into(), deleted.clone());
                }
                4 => {
                    deleted.extend(sites.members(site));
                    sites.run(site, "del k");
                }
                5 => {
                    let members = sites.members(site);
                    let Some(member) = sites.rng.choice(members) else { continue };
                    sites.run(site, &format!("srem k {}", String::from_utf8_lossy(&member)));
                    deleted.insert(member);
                }
                6 => _ = sites.run(site, "expire k 1000"),
                7 => sites.all[site].wall_clock_ms += 300,
                8..12 => while sites.send(from, to) {},
                _ => _ = sites.send(from, to),
            }
            // A read waits for the merge, which would otherwise never be unfinished at the next step.
            if sites.rng.bool() {
                self.check(sites, to);
            }
        }
    }

    fn check(&self, sites: &mut Sites, site: usize) {
        let members = sites.members(site);
        let is_valid = |member| self.added[member].is_disjoint(&members);
        assert!(members.iter().all(is_valid), "{site} has {members:?} after {}", sites.log);
    }

    fn undeleted(&self) -> BTreeSet<Bytes> {
        let is_deleted = |member: &Bytes| self.deleted.values().any(|own| own.contains(member));
        self.added.keys().filter(|member| !is_deleted(member)).cloned().collect()
    }
}
