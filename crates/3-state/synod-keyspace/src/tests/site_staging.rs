//! Collections that need several batches, and several steps to merge.

use bytes::Bytes;
use synod_base::FormatVersion;
use synod_resp::Reply;
use synod_resp::sites::{SiteRequest, SiteResponse};

use super::partition::Partition;
use super::sites::{call, copy, linked, read, status, try_call};
use super::words;

const MEMBERS: i64 = 5000;

fn add_members(site: &mut Partition) {
    let members = (0..MEMBERS).map(|member| Bytes::from(format!("m{member}")));
    site.run(&Vec::from_iter(words("sadd k").into_iter().chain(members)));
}

fn send(from: &mut Partition, to: &mut Partition) -> SiteResponse {
    let batch = read(from, to);
    call(to, SiteRequest::Merge(batch))
}

/// The second site has the first of the two batches of a set that expires in ten seconds.
fn with_part_of_a_set(format: FormatVersion) -> [Partition; 2] {
    let [mut a, mut b] = linked(1000);
    b.on_format(format);
    add_members(&mut a);
    a.run(&words("pexpireat k 11000"));
    send(&mut a, &mut b);
    [a, b]
}

/// The second site has both batches, and needs about 50 more turns for them.
fn with_unfinished_merge() -> [Partition; 2] {
    let [mut a, mut b] = with_part_of_a_set(FormatVersion::V5);
    b.limit_merge_rows(100);
    assert_eq!(send(&mut a, &mut b), SiteResponse::Pending);
    [a, b]
}

/// Repeats a command on `k` as the client's node would.
pub(super) fn run_when_merged(site: &mut Partition, line: &str) -> Reply {
    assert!((0..1000).any(|_| !site.is_paused(&words("exists k"))));
    site.run(&words(line))
}

fn assert_whole(site: &mut Partition) {
    assert_eq!(run_when_merged(site, "scard k"), Reply::Int(MEMBERS));
    assert_eq!(site.run(&words("pexpiretime k")), Reply::Int(11_000));
}

#[test]
fn nothing_remains_of_a_set_whose_site_is_lost_between_two_batches() {
    let [_, mut b] = with_part_of_a_set(FormatVersion::V5);
    assert_eq!(b.run(&words("exists k")), Reply::Int(0));
    assert!(b.bytes_at_rest().0 > 50_000);
    call(&mut b, SiteRequest::Unlink("a".into()));
    assert!(b.bytes_at_rest().0 < 2000);
    assert_eq!(status(&mut b).elements, 0);
}

#[test]
fn nothing_is_staged_until_the_upgrade_is_finished() {
    let [mut a, mut b] = with_part_of_a_set(FormatVersion::V4);
    assert_eq!(b.run(&words("scard k")), Reply::Int(4096));
    b.on_format(FormatVersion::V5);
    copy(&mut a, &mut b);
    assert_whole(&mut b);
}

#[test]
fn writes_and_a_new_leader_between_two_batches_leave_the_set_whole() {
    let [mut a, mut b] = with_part_of_a_set(FormatVersion::V5);
    for line in ["del k", "set k 0", "incr k", "del k"] {
        b.run(&words(line));
    }
    b.change_leader();
    copy(&mut b, &mut a);
    copy(&mut a, &mut b);
    assert_whole(&mut a);
    assert_whole(&mut b);
}

#[test]
fn a_merge_in_steps_delays_only_its_key_and_ends_without_its_link_or_its_leader() {
    let [_, mut b] = with_unfinished_merge();
    assert_eq!(b.run(&words("incr other")), Reply::Int(1));
    call(&mut b, SiteRequest::Unlink("a".into()));
    assert!(b.is_paused(&words("del k")));
    b.change_leader();
    assert_whole(&mut b);
    b.run(&words("del other"));
    b.wall_clock_ms += 20_000;
    assert_eq!(b.run(&words("exists k")), Reply::Int(0));
    let left = status(&mut b);
    assert_eq!(left.elements, left.tombstones);
}

#[test]
fn a_deadline_that_passes_between_two_steps_applies_to_all_members() {
    let [_, mut b] = with_unfinished_merge();
    call(&mut b, SiteRequest::Unlink("a".into()));
    b.wall_clock_ms += 20_000;
    assert_eq!(run_when_merged(&mut b, "exists k"), Reply::Int(0));
    assert_eq!(status(&mut b).tombstones, MEMBERS as u64 + 1);
}

#[test]
fn a_full_disk_stops_a_merge_in_steps_and_is_reported_to_clients_and_to_the_link() {
    let [mut a, mut b] = with_unfinished_merge();
    b.is_disk_full = true;
    let elements = status(&mut b).elements;
    assert!(matches!(b.run(&words("scard k")), Reply::Error(why) if why.starts_with(b"OOM")));
    let merge = SiteRequest::Merge(read(&mut a, &mut b));
    assert_eq!(try_call(&mut b, merge), Err("ERR site b is out of space".into()));
    assert_eq!(status(&mut b).elements, elements);
    b.is_disk_full = false;
    assert_whole(&mut b);
}

#[test]
fn members_that_were_added_after_persist_outlast_a_cut_between_two_batches() {
    let [mut a, mut b] = linked(1000);
    b.run(&words("sadd k first"));
    b.run(&words("expire k 10"));
    copy(&mut b, &mut a);
    a.run(&words("persist k"));
    add_members(&mut a);
    send(&mut a, &mut b);
    b.wall_clock_ms += 20_000;
    copy(&mut a, &mut b);
    // For the first member, the `PERSIST` has arrived too late.
    assert_eq!(b.run(&words("scard k")), Reply::Int(MEMBERS));
    assert_eq!(b.run(&words("sismember k first")), Reply::Int(0));
}

#[test]
fn members_behind_a_large_string_arrive_with_their_deadline() {
    let [mut a, mut b] = linked(1000);
    add_members(&mut a);
    a.run(&words("pexpireat k 11000"));
    b.run(&words(&format!("set k {} pxat 11000", "v".repeat(1 << 20))));
    copy(&mut b, &mut a);
    b.run(&words("del k"));
    send(&mut a, &mut b);
    assert_eq!(b.run(&words("exists k")), Reply::Int(0));
    copy(&mut a, &mut b);
    assert_whole(&mut b);
}

#[test]
fn the_longest_names_and_large_values_can_be_staged() {
    let [mut a, mut b] = linked(1000);
    let key = Bytes::from(vec![b'k'; synod_resp::limits::MAX_KEY_BYTES]);
    let large = |byte| Bytes::from(vec![byte; 1 << 20]);
    for byte in 0..4 {
        assert_eq!(a.run(&["hset".into(), key.clone(), large(byte), large(9)]), Reply::Int(1));
    }
    copy(&mut a, &mut b);
    assert!(b.run(&["hvals".into(), key]) == Reply::Array(vec![Reply::Bulk(large(9)); 4]));
}

#[test]
fn an_expired_set_does_not_reappear_while_its_deletion_and_its_successor_are_merged() {
    for has_successor in [false, true] {
        let [mut a, mut b] = with_unfinished_merge();
        copy(&mut a, &mut b);
        for site in [&mut a, &mut b] {
            site.wall_clock_ms += 20_000;
            assert_eq!(site.run(&words("exists k")), Reply::Int(0));
        }
        if has_successor {
            a.run(&words("sadd k a b z"));
        }
        b.events.clear();
        copy(&mut a, &mut b);
        let count = |name: &[u8]| b.events.iter().filter(|event| event[0].ends_with(name)).count();
        // A key that is rebuilt in one step would have a single event.
        assert_eq!([count(b"sadd"), count(b"srem")], [3 * usize::from(has_successor), 0]);
    }
}

#[test]
fn a_deleted_member_arrives_over_a_link_that_has_not_caught_up() {
    let [mut a, mut b] = linked(1000);
    b.run(&words("sadd small x y"));
    copy(&mut b, &mut a);
    a.run(&words("srem small x"));
    add_members(&mut a);
    send(&mut a, &mut b);
    assert_eq!(b.run(&words("scard small")), Reply::Int(1));
}

#[test]
fn a_leader_that_is_late_to_learn_the_format_continues_to_stage() {
    let [mut a, mut b] = with_part_of_a_set(FormatVersion::V5);
    b.on_format(FormatVersion::V4);
    a.limit_batch_rows(10);
    send(&mut a, &mut b);
    assert_eq!(b.run(&words("exists k")), Reply::Int(0));
}
