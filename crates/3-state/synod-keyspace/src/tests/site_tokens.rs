//! Session tokens while links are removed and created.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::sites::{Progress, SiteId, SiteRequest, SiteResponse};

use super::site_mesh::Sites;
use super::sites::{ROUNDS_TO_LINK, call, status};

#[test]
fn a_site_that_accepts_a_token_shows_nothing_that_the_session_has_deleted() {
    for seed in synod_features::seeds(synod_features::by_tier(100, 3000)) {
        let (mut sites, mut sessions) = (Sites::new(seed), Sessions::default());
        let count = sites.all.len();
        let mut pairs = Vec::from_iter((0..count).flat_map(|a| (0..a).map(move |b| (a, b))));
        for _ in 0..2 {
            sites.converge();
            let (deleter, keeper) = sites.random_pair();
            sessions.add_member(&mut sites, deleter);
            while sites.send(deleter, keeper) {}
            sites.rng.shuffle(&mut pairs);
            let is_removed = |(a, b): &&_| [*a, *b].contains(&deleter) || sites.rng.bool();
            let removed = Vec::from_iter(pairs.iter().filter(is_removed));
            removed.iter().for_each(|(a, b)| sites.unlink(*a, *b));
            (0..3).for_each(|_| sessions.remove_member(&mut sites, deleter));
            drop_tombstones(&mut sites, deleter);
            for (a, b) in removed {
                sites.relink(*a, *b);
                sessions.play(&mut sites);
            }
        }
        sites.converge();
        for (site, token) in (0..count).flat_map(|site| sessions.0.keys().map(move |t| (site, t))) {
            assert!(accepts(&mut sites, site, *token), "{site} lacks {token:?}: {}", sites.log);
        }
    }
}

#[test]
fn a_session_that_moves_along_a_chain_waits_for_a_deleted_write_at_its_end() {
    for count in 3..=5 {
        let ((mut sites, mut token), last) = (chain_with_a_deleted_write(count), count - 1);
        for site in 1..last {
            assert!(accepts(&mut sites, site, token));
            token = token_of(&mut sites, site);
        }
        assert_eq!(sites.read(last, "get k"), Reply::from("old"));
        assert!(!accepts(&mut sites, last, token));
        sites.converge();
        assert!(accepts(&mut sites, last, token));
        assert_eq!(sites.read(last, "get k"), Reply::Nil);
    }
}

#[test]
fn a_cursor_that_has_passed_a_rewritten_key_confirms_no_version_vector() {
    let ((mut sites, token), [middle, last]) = (chain_with_a_deleted_write(3), [1, 2]);
    assert!(sites.read_batch(last, middle).is_complete);
    // That batch is lost. The next one ends behind it, but the deleted write has moved further.
    for line in ["set k1 a", "set k2 a", "expire k 1000"] {
        sites.run(last, line);
    }
    sites.all[last].limit_batch_rows(1);
    sites.send(last, middle);
    while sites.send(middle, last) {}
    assert_eq!(sites.read(last, "get k"), Reply::from("old"));
    assert!(!accepts(&mut sites, last, token));
}

/// Site 0 has deleted `k` and dropped the tombstone before its link was created. The last site still has `k`,
/// because it cannot send. Returns the token of the deletion.
fn chain_with_a_deleted_write(count: usize) -> (Sites, Token) {
    let mut sites = (0..).map(Sites::new).find(|sites| sites.all.len() == count).unwrap();
    let last = count - 1;
    sites.all.iter_mut().for_each(|site| site.limit_batch_rows(100));
    sites.converge();
    sites.run(0, "set k old");
    sites.send(0, last);
    (1..count).for_each(|site| sites.unlink(0, site));
    (1..count).for_each(|site| (site + 2..count).for_each(|other| sites.unlink(site, other)));
    sites.run(0, "del k");
    drop_tombstones(&mut sites, 0);
    let token = token_of(&mut sites, 0);
    sites.relink(0, 1);
    for site in 0..last {
        for _ in 0..ROUNDS_TO_LINK {
            sites.send(site, site + 1);
            if site + 1 < last {
                sites.send(site + 1, site);
            }
            // The next site sees each change number of this one, before and after it has confirmed a vector.
            if site > 0 && site + 2 <= last {
                sites.send(site + 1, site + 2);
            }
        }
    }
    (sites, token)
}

/// At a site without links.
fn drop_tombstones(sites: &mut Sites, site: usize) {
    sites.all[site].wall_clock_ms += 1000;
    assert!((0..10).any(|_| status(&mut sites.all[site]).tombstones == 0), "{}", sites.log);
}

type Token = (SiteId, u64);

/// For each token that was issued, the members of `k` that its sessions have deleted.
#[derive(Default)]
struct Sessions(BTreeMap<Token, BTreeSet<Bytes>>);

impl Sessions {
    /// Some links lag or are cut in one direction meanwhile.
    fn play(&mut self, sites: &mut Sites) {
        let cut = Vec::from_iter((0..sites.rng.u32(..6)).map(|_| sites.random_pair()));
        for _ in 0..sites.rng.u32(..100) {
            let (from, to) = sites.random_pair();
            match sites.rng.u32(..40) {
                0 => self.add_member(sites, to),
                1 => self.remove_member(sites, to),
                2 => sites.all[to].change_leader(),
                3 => sites.all[to].wall_clock_ms += 300,
                4 => _ = sites.read_batch(from, to),
                _ if cut.contains(&(from, to)) => continue,
                5..20 => while sites.send(from, to) {},
                _ => _ = sites.send(from, to),
            }
            self.move_to(sites, to);
        }
    }

    /// Each member is added only once.
    fn add_member(&mut self, sites: &mut Sites, site: usize) {
        sites.run(site, &format!("sadd k m{}", sites.log.len()));
    }

    fn remove_member(&mut self, sites: &mut Sites, site: usize) {
        let members = sites.members(site);
        let Some(member) = sites.rng.choice(members) else { return };
        sites.run(site, &format!("srem k {}", String::from_utf8_lossy(&member)));
        self.0.entry(token_of(sites, site)).or_default().insert(member);
    }

    /// All sessions whose token the site accepts read there, and take its token.
    fn move_to(&mut self, sites: &mut Sites, site: usize) {
        let mut vector = BTreeMap::new();
        let accepted = self.0.iter().filter(|((issuer, number), _)| {
            number <= vector.entry(*issuer).or_insert_with(|| progress(sites, site, *issuer).seen)
        });
        let deleted = BTreeSet::from_iter(accepted.flat_map(|(_, deleted)| deleted).cloned());
        let shown = Vec::from_iter(sites.members(site).intersection(&deleted).cloned());
        assert!(shown.is_empty(), "{site} shows {shown:?} after {}", sites.log);
        self.0.entry(token_of(sites, site)).or_default().extend(deleted);
    }
}

fn token_of(sites: &mut Sites, site: usize) -> Token {
    let own = progress(sites, site, 0);
    (own.site, own.last_number)
}

fn accepts(sites: &mut Sites, site: usize, (issuer, number): Token) -> bool {
    progress(sites, site, issuer).seen >= number
}

fn progress(sites: &mut Sites, site: usize, issuer: SiteId) -> Progress {
    let response = call(&mut sites.all[site], SiteRequest::Progress(issuer));
    let SiteResponse::Progress(progress) = response else { panic!("{response:?}") };
    progress
}
