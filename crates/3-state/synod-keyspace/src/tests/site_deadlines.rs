//! A seeded search for deadlines that are lost or misapplied when a collection arrives in several batches.
//! Unlike the simulator, it loses sites for good, and merges keys in several steps.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::FormatVersion;
use synod_resp::Reply;
use synod_resp::sites::SiteRequest;

use super::site_mesh::Sites;
use super::sites::{call, status};

const LAST_DEADLINE_MS: u64 = 100_000;
const NO_TTL: Reply = Reply::Int(-1);

#[test]
fn a_key_has_a_ttl_exactly_if_its_writers_gave_it_one() {
    for seed in synod_features::seeds(synod_features::by_tier(100, 3000)) {
        let mut sites = Sites::new(seed);
        while sites.may_lose_one() {
            sites.write_with_ttls();
            sites.lose_one();
        }
        sites.write_with_ttls();
        sites.converge();
        if sites.rng.bool() {
            sites.all.iter_mut().for_each(|site| site.wall_clock_ms += LAST_DEADLINE_MS);
            sites.converge();
            assert_eq!(sites.run(0, "exists k"), Reply::Int(0), "{}", sites.log);
        }
        sites.run(0, "del k");
        sites.converge();
        sites.write_without_ttls();
    }
}

#[test]
fn members_keep_their_ttl_beside_concurrent_writes_without_one() {
    for seed in synod_features::seeds(synod_features::by_tier(200, 6000)) {
        let mut sites = Sites::new(seed);
        let mut undeleted = BTreeMap::new();
        while sites.may_lose_one() {
            sites.write_with_and_without_ttls(&mut undeleted);
            sites.lose_one();
            undeleted.retain(|_, writer| *writer < sites.all.len());
        }
        if sites.rng.bool() {
            sites.write_with_and_without_ttls(&mut undeleted);
        }
        sites.converge();
        let members = sites.members(0);
        assert!(
            undeleted.keys().all(|name| members.contains(name)),
            "{members:?} after {}",
            sites.log
        );
        if sites.has_member_with_ttl(0) {
            assert_ne!(sites.run(0, "ttl k"), NO_TTL, "{}", sites.log);
        }

        // No deadline is left for the next key of this name.
        let (first, second) = sites.random_pair();
        sites.run(first, "del k");
        sites.run(first, "sadd k a b c");
        while sites.send(first, second) {}
        sites.run(second, "sadd k d");
        sites.converge();
        assert_eq!(sites.run(0, "ttl k"), NO_TTL, "{}", sites.log);
    }
}

/// Such sites store and send what 0.3.0 does.
#[test]
fn sites_whose_upgrade_is_open_keep_the_members_that_no_deletion_has_seen() {
    for seed in synod_features::seeds(synod_features::by_tier(100, 3000)) {
        let mut sites = Sites::new(seed);
        sites.all.iter_mut().step_by(2).for_each(|site| site.on_format(FormatVersion::V4));
        let mut expected = BTreeSet::new();
        for step in 0..80 {
            let (from, to) = sites.random_pair();
            match sites.rng.u32(..20) {
                0..3 => {
                    for index in 0..sites.rng.u32(1..6) {
                        sites.run(to, &format!("sadd k {step}.{index}"));
                        expected.insert(Bytes::from(format!("{step}.{index}")));
                    }
                }
                3 | 4 => _ = sites.run(to, "expire k 1000"),
                5 | 6 => _ = sites.run(to, "persist k"),
                7 => {
                    expected = &expected - &sites.members(to);
                    sites.run(to, "del k");
                }
                8 => sites.converge(),
                9..13 => while sites.send(from, to) {},
                _ => _ = sites.send(from, to),
            }
        }
        sites.converge();
        assert_eq!(sites.members(0), expected, "{}", sites.log);
    }
}

#[test]
fn a_site_does_not_relay_a_part_of_the_key_that_it_is_merging() {
    let mut sites = Sites::new(0);
    let relay = sites.all.len() - 1;
    sites.all[relay].limit_merge_rows(1);
    sites.all[relay].limit_batch_rows(100);
    for member in 0..20 {
        sites.run(0, &format!("sadd k {member}"));
    }
    while status(&mut sites.all[relay]).elements == 0 {
        sites.send(0, relay);
    }
    sites.send(relay, 1);
    assert_eq!(sites.run(1, "exists k"), Reply::Int(0));
    while sites.send(relay, 1) {}
    assert_eq!(sites.run(1, "scard k"), Reply::Int(20));
}

#[test]
fn a_key_that_a_lost_site_was_replacing_keeps_its_old_members_and_their_ttl() {
    for writer in [0, 1, 2] {
        let mut sites = Sites::new(0);
        let lost = sites.all.len() - 1;
        sites.all[lost].limit_batch_rows(2);
        sites.run([0, 1, lost][writer], "sadd k 1 2 3");
        sites.converge();
        sites.run(lost, "pexpireat k 50000");
        // The later rounds drop the tombstone of the writer's share.
        (0..3).for_each(|_| sites.converge());
        sites.run(lost, "del k");
        sites.run(lost, "sadd k 2 3 4 5 6");
        sites.send(lost, 0);
        sites.lose_one();
        sites.converge();
        assert_eq!(sites.members(1), ["1", "2", "3"].map(Bytes::from).into(), "{}", sites.log);
        assert_eq!(sites.run(1, "pexpiretime k"), Reply::Int(50_000));
    }
}

#[test]
fn the_deletion_of_a_key_with_a_ttl_spares_the_members_that_another_site_is_still_sending() {
    let mut sites = Sites::new(0);
    sites.all[2].limit_batch_rows(2);
    sites.run(2, "sadd k 1 2 3 4 5 6");
    sites.send(2, 0);
    sites.run(0, "del k");
    sites.run(1, "sadd k old");
    sites.run(1, "expire k 1000");
    while sites.send(1, 0) {}
    sites.send(2, 0);
    sites.run(1, "del k");
    while sites.send(1, 2) {}
    while sites.send(2, 0) {}
    sites.converge();
    assert_eq!(
        sites.members(0),
        ["1", "2", "3", "4", "5", "6"].map(Bytes::from).into(),
        "{}",
        sites.log
    );
}

#[test]
fn a_deletion_during_a_transfer_does_not_undo_its_persist() {
    let mut sites = Sites::new(0);
    sites.all[1].limit_batch_rows(2);
    sites.run(0, "sadd k 1 2 3 4 5 6");
    sites.run(0, "expire k 1000");
    while sites.send(0, 1) {}
    sites.run(1, "persist k");
    sites.run(1, "sadd k new");
    sites.send(1, 2);
    sites.run(2, "del k");
    while sites.send(2, 1) {}
    sites.converge();
    assert_eq!(sites.members(0), ["1", "2", "3", "4", "5", "6", "new"].map(Bytes::from).into());
    assert_eq!(sites.run(0, "ttl k"), NO_TTL, "{}", sites.log);
}

#[test]
fn the_deadline_of_a_lost_site_does_not_apply_to_a_write_after_persist() {
    for seed in 0..5 {
        let mut sites = Sites::new(seed);
        let lost = sites.all.len() - 1;
        sites.run(0, "sadd k old");
        sites.run(0, "expire k 100");
        sites.converge();
        sites.run(0, "persist k");
        sites.run(lost, "sadd k 1 2 3 4 5 6");
        sites.send(lost, 0);
        sites.lose_one();
        sites.converge();
        sites.run(0, "sadd k new");
        sites.run(1, "del k");
        sites.converge();
        assert_eq!(sites.run(0, "ttl k"), NO_TTL);
    }
}

#[test]
fn members_do_not_outlive_their_deadline_if_a_lost_site_had_dropped_their_tombstones() {
    let mut sites = Sites::new(0);
    let lost = sites.all.len() - 1;
    sites.run(lost, "sadd k old");
    sites.run(lost, "expire k 1000");
    while sites.send(lost, 0) {}
    for index in 0..lost {
        call(&mut sites.all[lost], SiteRequest::Unlink(format!("site{index}")));
    }
    sites.run(lost, "del k");
    sites.all[lost].bytes_at_rest();
    sites.link(lost, 1);
    sites.run(lost, "sadd k new");
    sites.run(lost, "del k");
    while sites.send(lost, 1) {}
    while sites.send(1, 0) {}
    sites.lose_one();
    sites.converge();
    assert_eq!(sites.run(0, "ttl k"), Reply::Int(-2));
}

#[test]
fn the_deadline_of_a_lost_site_does_not_apply_to_an_offline_write_without_a_ttl() {
    let [counter, set] =
        [["set k 0", "set k 0", "incr k"], ["sadd k old", "expire k 9", "sadd k new"]];
    for (writer, [create, change, write]) in [(0, counter), (1, counter), (0, set), (1, set)] {
        let mut sites = Sites::new(0);
        let lost = sites.all.len() - 1;
        for line in [create, change, "persist k"] {
            sites.run(writer, line);
        }
        sites.converge();
        for line in ["del k", "sadd k 1 2 3 4 5 6", "expire k 10"] {
            sites.run(lost, line);
        }
        while !matches!(sites.run(1, "ttl k"), Reply::Int(0..)) {
            assert!(sites.send(lost, 1));
        }
        sites.lose_one();
        sites.all[1].wall_clock_ms += 20_000;
        assert_eq!(sites.run(1, "exists k"), Reply::Int(0));
        sites.run(0, write);
        sites.converge();
        assert_eq!(sites.run(0, "ttl k"), NO_TTL, "{}", sites.log);
    }
}

#[test]
fn a_write_during_a_transfer_does_not_undo_its_expire() {
    let mut sites = Sites::new(0);
    for line in ["sadd k old", "expire k 100", "persist k"] {
        sites.run(1, line);
    }
    sites.converge();
    sites.run(0, "pexpireat k 50000");
    sites.run(0, "sadd k 1 2 3 4 5 6");
    sites.send(0, 1);
    sites.run(1, "sadd k new");
    sites.converge();
    assert_eq!(sites.run(1, "pexpiretime k"), Reply::Int(50_000));
}

impl Sites {
    fn write_with_ttls(&mut self) {
        for _ in 0..self.rng.u32(..40) {
            let (from, to) = self.random_pair();
            let expire = format!("pexpireat k {}", self.rng.u64(2000..LAST_DEADLINE_MS));
            let member = self.rng.u8(..8);
            match self.rng.u32(..24) {
                0..3 => {
                    for other in member..8 {
                        self.run(to, &format!("sadd k {other}"));
                    }
                    self.run(to, &format!("{expire} nx"));
                }
                3 => {
                    self.run(to, &format!("set k {}", "v".repeat(2 << member)));
                    self.run(to, &expire);
                }
                4 => _ = self.run(to, &expire),
                5 => _ = self.run(to, &format!("srem k {member}")),
                6..9 => _ = self.run(to, "del k"),
                9 => {
                    self.all[to].wall_clock_ms += 20_000;
                    self.log += &format!("\n{to}: 20 s pass");
                }
                10..13 => while self.send(from, to) {},
                _ => _ = self.send(from, to),
            }
            // A read waits for the merge, which would otherwise never be unfinished at the next step.
            if self.rng.bool() {
                assert_ne!(self.read(to, "ttl k"), NO_TTL, "{}", self.log);
            }
        }
    }

    /// No deadline passes. The members whose names start with `ttl` are written with one.
    /// `undeleted` has the last writer of each member that no deletion has seen since.
    fn write_with_and_without_ttls(&mut self, undeleted: &mut BTreeMap<Bytes, usize>) {
        for _ in 0..self.rng.u32(..40) {
            let ((from, to), last) = (self.random_pair(), self.all.len() - 1);
            let member = self.rng.u8(..8);
            match self.rng.u32(..24) {
                0..3 => {
                    let site = if self.rng.bool() { last } else { to };
                    let at = self.rng.u64(LAST_DEADLINE_MS / 2..LAST_DEADLINE_MS);
                    for other in member..8 {
                        self.run(site, &format!("sadd k ttl{other}"));
                        undeleted.insert(format!("ttl{other}").into(), site);
                    }
                    self.run(site, &format!("pexpireat k {at} nx"));
                }
                3..6 => {
                    for other in member..self.rng.u8(member + 1..=8) {
                        self.run(to, &format!("sadd k {other}"));
                        undeleted.insert(other.to_string().into(), to);
                    }
                }
                6 => {
                    undeleted.retain(|name, _| !name.ends_with(&[b'0' + member]));
                    self.run(to, &format!("srem k {member} ttl{member}"));
                }
                7..10 => {
                    let seen = self.members(to);
                    undeleted.retain(|name, _| !seen.contains(name));
                    self.run(to, "del k");
                }
                10..13 => while self.send(from, to) {},
                17 | 18 => self.all[to].wall_clock_ms += 300,
                13..17 if to != last => _ = self.send(last, to),
                _ => _ = self.send(from, to),
            }
            if self.rng.bool() && self.has_member_with_ttl(to) {
                assert_ne!(self.read(to, "ttl k"), NO_TTL, "{}", self.log);
            }
        }
    }

    fn has_member_with_ttl(&mut self, site: usize) -> bool {
        self.members(site).iter().any(|name| name.starts_with(b"ttl"))
    }

    /// A new member must stay unless a `DEL` has seen it.
    fn write_without_ttls(&mut self) {
        if self.rng.bool() {
            for index in 0..self.rng.u32(1..8) {
                let (site, _) = self.random_pair();
                self.run(site, &format!("sadd k old{index}"));
            }
            self.converge();
            self.run(0, "expire k 1000");
            self.converge();
        }
        let old = self.members(0);
        let mut expected = old.clone();
        for step in 0..40 {
            let (from, to) = self.random_pair();
            match self.rng.u32(..16) {
                0..2 => {
                    if self.rng.bool() {
                        self.run(to, "persist k");
                    } else if self.run(to, "ttl k") != NO_TTL {
                        expected = &expected - &self.members(to);
                        self.run(to, "del k");
                    }
                    for index in 0..self.rng.u32(..4) {
                        self.run(to, &format!("sadd k new{step}.{index}"));
                        expected.insert(Bytes::from(format!("new{step}.{index}")));
                    }
                }
                2 => {
                    self.run(to, "expire k 1000");
                    self.run(to, "persist k");
                }
                3 | 4 => {
                    expected = &expected - &self.members(to);
                    self.run(to, "del k");
                }
                5..10 => while self.send(from, to) {},
                _ => _ = self.send(from, to),
            }
            let has_ttl = matches!(self.read(to, "ttl k"), Reply::Int(0..));
            assert!(!has_ttl || self.members(to).is_subset(&old), "{}", self.log);
        }
        self.converge();
        assert_eq!(self.members(0), expected, "{}", self.log);
    }
}
