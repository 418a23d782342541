//! A seeded search for RDB files that have a part of a key that is being merged from another site.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use fastrand::Rng;
use synod_rdb::{FileFrame, Piece, Reader, Record, Value};
use synod_resp::Reply;
use synod_resp::sites::SiteRequest;
use synod_storage::engine::Engine;

use super::partition::Partition;
use super::site_staging::run_when_merged;
use super::sites::{call, linked, read};
use super::words;
use crate::export::{Cursor, Request, Response, Source, finish_merge, respond};

/// The members of the set `k`, and its deadline.
type Contents = (BTreeSet<Bytes>, Option<u64>);

#[test]
fn an_export_has_each_key_as_commands_see_it() {
    let mut unfinished_merges = 0;
    for seed in synod_features::seeds(synod_features::by_tier(30, 1000)) {
        let mut rng = Rng::with_seed(seed);
        let [mut a, mut b] = linked(1000);
        a.limit_batch_rows(rng.usize(4..=16));
        b.limit_merge_rows(rng.usize(1..=3));
        for step in 0..40 {
            let members: String =
                (0..rng.u32(1..30)).map(|_| format!(" {}", rng.u8(..40))).collect();
            let line = match rng.u32(..20) {
                0..3 => format!("sadd k{members}"),
                3 => format!("srem k{members}"),
                4 => format!("pexpireat k {}", rng.u64(100_000..200_000)),
                5 => "persist k".into(),
                6 => "del k".into(),
                _ => String::new(),
            };
            if !line.is_empty() {
                run_when_merged(if rng.u8(..5) == 0 { &mut b } else { &mut a }, &line);
                continue;
            }
            let merge = SiteRequest::Merge(read(&mut a, &mut b));
            call(&mut b, merge);
            // Each of these does another step.
            (0..rng.u32(..4)).for_each(|_| _ = b.is_paused(&words("exists k")));
            let state = b.backup();
            if is_merging(&state) {
                unfinished_merges += 1;
                finish_merge(&state).unwrap();
                assert!(!is_merging(&state), "seed {seed}, step {step}");
            }
            assert_eq!(exported(&state), shown(&mut b), "seed {seed}, step {step}");
        }
    }
    assert!(unfinished_merges > 0);
}

fn is_merging(state: &Arc<dyn Engine>) -> bool {
    matches!(respond(state.clone(), Request::Transactions).unwrap(), Response::Merging)
}

fn exported(state: &Arc<dyn Engine>) -> Contents {
    let (mut body, mut cursor) = (Vec::new(), Some(Cursor::default()));
    while let Some(from) = cursor {
        let request = Request::Part { source: Source::KeysExcept(Vec::new()), cursor: from };
        let Response::Part { bytes, next, .. } = respond(state.clone(), request).unwrap() else {
            panic!()
        };
        body.extend_from_slice(&bytes);
        cursor = next;
    }
    let mut frame = FileFrame::default();
    frame.add(&body);
    let (header, end) = frame.finish(false);
    let mut contents = Contents::default();
    for record in Reader::new(&[header, body, end].concat()[..]).unwrap() {
        let Record::Piece(Piece { key, value: Value::Set(members), .. }) = record.unwrap() else {
            panic!()
        };
        contents.0.extend(members);
        contents.1 = key.expires_at;
    }
    contents
}

fn shown(site: &mut Partition) -> Contents {
    let Reply::Array(members) = run_when_merged(site, "smembers k") else { panic!() };
    let Reply::Int(deadline) = site.run(&words("pexpiretime k")) else { panic!() };
    let name = |member| if let Reply::Bulk(name) = member { name } else { panic!() };
    (members.into_iter().map(name).collect(), deadline.try_into().ok())
}
