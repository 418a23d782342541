//! Merging keys: against a real Redis, at large sizes, and with invalid input. The simulator covers
//! concurrent writes.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_resp::partition::{Answer, Request};
use synod_resp::sites::{
    Batch, LOCAL_CONDITIONS_SUFFIX, PartitionStatus, SiteRequest, SiteResponse,
};
use synod_resp::{Protocol, Reply};

use super::partition::Partition;
use super::redis::Redis;
use super::{Both, equivalence, families, words};

const LINK: u64 = 7;

/// After so many batches in each direction, the sites of a new link have confirmed each other's vectors.
pub(super) const ROUNDS_TO_LINK: usize = 6;

pub(super) fn try_call(site: &mut Partition, request: SiteRequest) -> Result<SiteResponse, Bytes> {
    match site.request(Request::Site(Box::new(request))) {
        Answer::Site(response) => Ok(*response),
        Answer::Refused(why) => Err(why),
        other => panic!("{other:?}"),
    }
}

pub(super) fn call(site: &mut Partition, request: SiteRequest) -> SiteResponse {
    try_call(site, request).unwrap()
}

pub(super) fn status(site: &mut Partition) -> PartitionStatus {
    let SiteResponse::Status(status) = call(site, SiteRequest::Status) else { panic!() };
    status
}

/// Two sites at which every key with a name merges.
pub(super) fn linked(now: u64) -> [Partition; 2] {
    linked_with(now, (0..=u8::MAX).map(|byte| Bytes::from(vec![byte])).collect())
}

/// Keys that start with an ASCII character merge, and have local conditions.
fn linked_with_local_conditions(now: u64) -> [Partition; 2] {
    let both =
        |first| ["", LOCAL_CONDITIONS_SUFFIX].map(|suffix| format!("{first}{suffix}").into());
    linked_with(now, ('\0'..='\x7f').flat_map(both).collect())
}

fn linked_with(now: u64, prefixes: BTreeSet<Bytes>) -> [Partition; 2] {
    let mut sites = [0, 1].map(|index| Partition::new(Protocol::Resp2, now + index));
    for (site, name) in sites.iter_mut().zip(["a", "b"]) {
        call(site, SiteRequest::Name(name.into()));
        call(site, SiteRequest::Declare { prefixes: prefixes.clone(), is_dry_run: false });
    }
    for index in [0, 1] {
        let PartitionStatus { name, site, .. } = status(&mut sites[1 - index]);
        call(&mut sites[index], SiteRequest::Link { link: LINK, name, site });
    }
    let [a, b] = &mut sites;
    for _ in 0..ROUNDS_TO_LINK {
        copy(a, b);
        copy(b, a);
    }
    sites
}

pub(super) fn read(from: &mut Partition, to: &mut Partition) -> Batch {
    read_link(from, to, LINK)
}

pub(super) fn read_link(from: &mut Partition, to: &mut Partition, link: u64) -> Batch {
    let SiteResponse::Cursor(after) = call(to, SiteRequest::Cursor(link)) else { panic!() };
    let request = SiteRequest::Read { link, after, version: None };
    let SiteResponse::Batch(batch) = call(from, request) else { panic!() };
    batch
}

pub(super) fn copy(from: &mut Partition, to: &mut Partition) {
    loop {
        let batch = read(from, to);
        let response = call(to, SiteRequest::Merge(batch.clone()));
        if batch.is_complete && response != SiteResponse::Pending {
            return;
        }
    }
}

#[test]
fn merging_keys_answer_as_in_redis_and_reach_the_other_site() {
    compare_with_redis(linked);
}

#[test]
fn commands_with_local_conditions_answer_as_in_redis_and_reach_the_other_site() {
    compare_with_redis(linked_with_local_conditions);
}

#[test]
fn a_local_condition_has_a_winner_at_each_site_and_the_sites_converge() {
    let [mut a, mut b] = linked_with_local_conditions(1000);
    assert_eq!(a.run(&words("set k first nx")), Reply::OK);
    assert_eq!(a.run(&words("set k again nx")), Reply::Nil);
    b.wall_clock_ms += 10;
    assert_eq!(b.run(&words("set k later nx")), Reply::OK);
    copy(&mut a, &mut b);
    copy(&mut b, &mut a);
    for site in [&mut a, &mut b] {
        assert_eq!(site.run(&words("get k")), Reply::from("later"));
    }
}

fn compare_with_redis(linked: fn(u64) -> [Partition; 2]) {
    use families::{GEO, HASHES, KEYS, SETS, SORTED_SETS, SORTING, STRINGS};
    let Some(mut redis) = Redis::start() else { return };
    for family in [STRINGS, KEYS, SETS, HASHES, SORTED_SETS, GEO, SORTING] {
        let [partition, mut other] = linked(redis.reset(Protocol::Resp2));
        let mut both = Both { partition, redis: &mut redis };
        for seed in synod_features::seeds(synod_features::by_tier(2, 3)) {
            both.play(family, seed).unwrap();
            // The empty name has no prefix.
            both.run(&words("del "), false).unwrap();
            copy(&mut both.partition, &mut other);
            other.events.clear();
            std::mem::swap(&mut both.partition, &mut other);
            both.read_all().unwrap();
            let keys = words("keys *");
            assert!(equivalence::are_equivalent(
                &keys,
                false,
                &other.run(&keys),
                &both.partition.run(&keys)
            ));
        }
    }
}

#[test]
fn a_large_set_expires_in_steps_and_leaves_nothing_at_either_site() {
    let [mut a, mut b] = linked(1000);
    let members = (0..45_000).map(|member| Bytes::from(format!("m{member}")));
    a.run(&Vec::from_iter(words("sadd large").into_iter().chain(members)));
    a.run(&words("expire large 10"));
    copy(&mut a, &mut b);
    assert_eq!(b.run(&words("scard large")), Reply::Int(45_000));

    a.wall_clock_ms += 20_000;
    assert_eq!(a.run(&words("scard large")), Reply::Int(0));
    for _ in 0..3 {
        a.bytes_at_rest();
        copy(&mut a, &mut b);
        copy(&mut b, &mut a);
    }
    assert_eq!(b.run(&words("scard large")), Reply::Int(0));
    for site in [&mut a, &mut b] {
        assert!(site.bytes_at_rest().0 < 2000);
        assert_eq!(status(site).elements, 0);
    }
}

#[test]
fn a_damaged_batch_is_refused_or_merged_and_the_site_keeps_working() {
    let mut rng = fastrand::Rng::with_seed(synod_features::seed(1));
    let commands =
        "set s text ex 100,incr n,hset h f 1,hincrby h f 2,zincrby z 1.5 m,sadd e m,del e";
    let mut refused = 0;
    for _ in 0..300 {
        let [mut a, mut b] = linked(1000);
        commands.split(',').for_each(|line| drop(a.run(&words(line))));
        let mut batch = read(&mut a, &mut b);
        let change = rng.choice(&mut batch.changes).unwrap();
        let mut state = change.state.to_vec();
        state[rng.usize(..change.state.len())] ^= 1 << rng.u8(..8);
        change.state = state.into();
        if try_call(&mut b, SiteRequest::Merge(batch)).is_err() {
            refused += 1;
            assert_eq!(status(&mut b).elements, 0);
        }
        commands.split(',').for_each(|line| drop(b.run(&words(line))));
        b.change_leader();
        copy(&mut b, &mut a);
        assert_eq!(b.run(&words("get s")), Reply::from("text"));
    }
    // Both outcomes must occur, with any seed.
    assert!((20..250).contains(&refused), "{refused}");
}

#[test]
fn a_prefix_is_refused_if_a_matching_key_appears_while_the_keys_are_checked() {
    let mut site = Partition::new(Protocol::Resp2, 1000);
    let pairs = (0..40_000).map(|word| Bytes::from(format!("plain{word}")));
    site.run(&Vec::from_iter(words("mset").into_iter().chain(pairs)));
    call(&mut site, SiteRequest::Name("a".into()));
    let declare = |site: &mut Partition, is_dry_run| {
        let request = SiteRequest::Declare { prefixes: ["cart:".into()].into(), is_dry_run };
        let mut results = std::iter::repeat_with(|| try_call(site, request.clone()));
        results.find(|result| *result != Ok(SiteResponse::Pending)).unwrap()
    };
    assert_eq!(declare(&mut site, true), Ok(SiteResponse::Done));
    site.run(&words("rpush cart:1 x"));
    assert!(declare(&mut site, false).unwrap_err().starts_with(b"ERR site a has the key 'cart:1'"));
    site.run(&words("del cart:1"));
    assert_eq!(declare(&mut site, false), Ok(SiteResponse::Done));
    let refusal = "MERGING RPUSH cannot be merged with the writes of other sites; use a key that \
        does not start with 'cart:'";
    assert_eq!(site.run(&words("rpush cart:1 x")), Reply::error(refusal));
}

#[test]
fn counting_a_hyperloglog_does_not_change_a_merging_key() {
    let [mut site, _] = linked(1000);
    site.run(&words("pfadd  1 2"));
    let Reply::Bulk(sketch) = site.run(&words("get ")) else { panic!() };
    site.run(&["set".into(), "h".into(), sketch.clone()]);
    assert_eq!(site.run(&words("pfcount h")), Reply::Int(2));
    assert_eq!(site.run(&words("get h")), Reply::Bulk(sketch));
}

#[test]
fn a_site_that_was_found_rolled_back_takes_no_new_link() {
    let ([mut a, mut b], [mut older_a, _]) = (linked(1000), linked(1000));
    a.run(&words("set k v"));
    copy(&mut a, &mut b);
    let refusal = try_call(&mut older_a, SiteRequest::Merge(read(&mut b, &mut a))).unwrap_err();
    older_a.change_leader();
    call(&mut older_a, SiteRequest::Unlink("b".into()));
    let link = SiteRequest::Link { link: LINK + 1, name: "b".into(), site: status(&mut b).site };
    assert_eq!(try_call(&mut older_a, link), Err(refusal));
}

#[test]
fn a_deadline_does_not_apply_to_a_concurrent_write_after_it() {
    let [mut a, mut b] = linked(1000);
    a.run(&words("sadd k old"));
    a.run(&words("expire k 1"));
    b.wall_clock_ms += 5000;
    b.run(&words("sadd k new"));
    copy(&mut a, &mut b);
    b.run(&words("sadd k third"));
    a.wall_clock_ms += 5000;
    copy(&mut b, &mut a);
    copy(&mut a, &mut b);
    for site in [&mut a, &mut b] {
        assert_eq!(site.run(&words("scard k")), Reply::Int(2));
        assert_eq!(site.run(&words("sismember k new")), Reply::Int(1));
    }
}

#[test]
fn a_late_extension_does_not_revive_a_key_that_was_deleted_while_hidden() {
    let [mut a, mut b] = linked(1000);
    a.run(&words("set session v ex 1"));
    copy(&mut a, &mut b);
    a.run(&words("expire session 100"));
    b.wall_clock_ms += 5000;
    assert_eq!(b.run(&words("del session")), Reply::Int(0));
    copy(&mut a, &mut b);
    assert_eq!(b.run(&words("get session")), Reply::Nil);
}

#[test]
fn a_version_vector_that_could_not_be_relayed_is_refused() {
    let [mut a, mut b] = linked(1000);
    let mut merge = |sites: std::ops::Range<u64>, number| {
        let seen = sites.map(|site| (site << 32, number)).collect();
        let batch = Batch { seen, ..read(&mut a, &mut b) };
        try_call(&mut b, SiteRequest::Merge(batch)).is_ok()
    };
    assert!(!merge(1..2, u64::MAX));
    assert!(merge(1..20_000, 1));
    assert!(!merge(20_000..40_000, 1));
}

#[test]
fn an_expiry_in_steps_ends_before_a_later_member_is_merged() {
    let [mut a, mut b] = linked(1000);
    let members = (0..110_000).map(|member| Bytes::from(format!("m{member}")));
    a.run(&Vec::from_iter(words("sadd large").into_iter().chain(members)));
    a.run(&words("expire large 1"));
    b.wall_clock_ms += 5000;
    for line in ["sadd other m", "sadd large later", "pexpireat other 11000"] {
        b.run(&words(line));
    }
    let merge = SiteRequest::Merge(read(&mut b, &mut a));
    a.wall_clock_ms += 5000;
    assert_eq!(call(&mut a, merge), SiteResponse::Pending);
    // The sender may be lost now, so the other key must not be there without its deadline.
    assert_eq!(a.run(&words("exists other")), Reply::Int(0));
    copy(&mut b, &mut a);
    assert_eq!(a.run(&words("pexpiretime other")), Reply::Int(11_000));
    assert_eq!(a.run(&words("scard large")), Reply::Int(1));
    assert_eq!(a.run(&words("sismember large later")), Reply::Int(1));
}
