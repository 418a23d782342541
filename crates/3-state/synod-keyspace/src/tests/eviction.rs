//! Which keys each `maxmemory-policy` evicts.

use synod_resp::{Protocol, Reply};

use super::partition::Partition;
use super::redis::texts;
use super::{sites, words};

/// It has room for about 190 keys.
fn cache(policy: &str) -> Partition {
    let mut partition = Partition::new(Protocol::Resp2, 1_800_000_000_000);
    partition.configure("notify-keyspace-events", "");
    partition.configure("maxmemory", "200k");
    partition.configure("maxmemory-policy", policy);
    partition
}

fn set(partition: &mut Partition, key: &str, options: &str) -> Reply {
    partition.wall_clock_ms += 10;
    partition.run(&words(&format!("set {key} {} {options}", "v".repeat(1000))))
}

fn count(partition: &mut Partition, prefix: &str) -> usize {
    texts(partition.run(&words(&format!("keys {prefix}*")))).len()
}

fn is_oom(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(why) if why.starts_with(b"OOM"))
}

#[test]
fn each_policy_keeps_its_keys_and_the_next_leader_has_the_same_ones() {
    let groups =
        [("hot", "ex 100"), ("frequent", "ex 100"), ("late", "ex 9000"), ("permanent", "nx")];
    for (policy, kept) in [
        ("allkeys-lru", "hot"),
        ("allkeys-lfu", "hot frequent"),
        ("allkeys-random", ""),
        ("volatile-lru", "hot permanent"),
        ("volatile-lfu", "hot frequent permanent"),
        ("volatile-random", "permanent"),
        ("volatile-ttl", "late permanent"),
    ] {
        let cache = &mut cache(policy);
        for (group, options) in groups {
            (0..10).for_each(|n| drop(set(cache, &format!("{group}{n}"), options)));
        }
        (0..200).for_each(|n| drop(cache.run(&words(&format!("get frequent{}", n % 10)))));
        for n in 0..1000 {
            assert_eq!(set(cache, &format!("cold{n}"), "ex 1000"), Reply::OK, "{policy}");
            cache.run(&words(&format!("get hot{}", n % 10)));
        }
        for (group, _) in groups {
            let left = count(cache, group);
            assert!(
                if kept.contains(group) { left == 10 } else { left < 3 },
                "{policy}: {left} {group}"
            );
        }
        assert!((180..200).contains(&count(cache, "")), "{policy}");
        let keys = cache.run(&words("keys *"));
        cache.change_leader();
        assert_eq!(cache.run(&words("keys *")), keys, "{policy}");
        (0..5).for_each(|n| assert_eq!(set(cache, &format!("new{n}"), "ex 1000"), Reply::OK));
    }
}

#[test]
fn writes_fail_when_no_key_may_be_evicted() {
    let [mut site, _] = sites::linked(1000);
    site.configure("maxmemory", "200k");
    site.configure("maxmemory-policy", "allkeys-lru");
    for cache in &mut [cache("noeviction"), cache("volatile-lru"), site] {
        let stored = (0..300).position(|n| is_oom(&set(cache, &format!("k{n}"), "keepttl")));
        assert_eq!(Some(count(cache, "k")), stored);
    }
}

#[test]
fn a_lowered_limit_is_reached_in_steps_while_writes_continue() {
    let cache = &mut cache("allkeys-random");
    cache.configure("maxmemory", "0");
    (0..5000).for_each(|n| drop(set(cache, &format!("k{n}"), "nx")));
    cache.configure("maxmemory", "200k");
    assert_eq!(set(cache, "new", "nx"), Reply::OK);
    assert!(count(cache, "k") > 200);
    assert!((190_000..=200_000).contains(&cache.bytes_at_rest().1));
}
