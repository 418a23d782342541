//! Buckets, parts, holds and repeated changes.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use synod_request::objects::*;

use super::*;

fn attempt() -> Attempt {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let token = NEXT.fetch_add(1, Relaxed);
    Attempt { token, now_ms: token, layout: Layout::DEFAULT, is_repeated: false }
}

fn put(path: &str, expect: Expect) -> ObjectChange {
    let attributes = Attributes { etag: "tag".into(), ..Attributes::default() };
    let contents = Contents::Inline(Chunk::new("x".into()));
    ObjectChange::Put { path: path.into(), contents, attributes, expect }
}

impl Replica {
    fn with_bucket() -> Self {
        let mut index = Replica::new();
        index.change(ObjectChange::CreateBucket("b".into())).unwrap();
        index
    }

    fn propose(&mut self, attempt: Attempt, change: ObjectChange) -> Result<Applied, FileError> {
        self.apply(IndexCommand::Objects { attempt, change }).unwrap()
    }

    fn change(&mut self, change: ObjectChange) -> Result<ContentId, FileError> {
        self.propose(attempt(), change).map(|new| new.id)
    }

    fn multipart(&mut self) -> Version {
        let create = ObjectChange::CreateMultipart { path: "b/k".into(), properties: [].into() };
        Version { path: "b/k".into(), id: self.change(create).unwrap() }
    }

    fn part(&mut self, upload: &Version, number: u32) -> (u32, ContentId) {
        let contents = Contents::Uploaded { id: self.begin(&upload.path).id, size_bytes: 700_000 };
        let (upload, attributes) = (upload.clone(), Attributes::default());
        (
            number,
            self.change(ObjectChange::PutPart { upload, number, contents, attributes }).unwrap(),
        )
    }

    fn garbage(&mut self) -> Vec<ContentId> {
        let backlog: Backlog = self.query(IndexQuery::Backlog(ContentId(0))).unwrap();
        backlog.garbage.iter().flat_map(|ids| ids.first.0..=ids.last.0).map(ContentId).collect()
    }
}

#[test]
fn a_repeated_change_gets_its_first_result_or_is_unknown_but_never_applies_again() {
    let (mut index, first) = (Replica::with_bucket(), attempt());
    let (create, again) = (|| put("b/k", Expect::Absent), Attempt { is_repeated: true, ..first });
    let created = index.propose(first, create()).unwrap();
    assert_eq!(index.change(create()), Err(FileError::Exists("b/k".into())));
    let replace = |etag: &str| put("b/k", Expect::Etag(etag.into()));
    assert_eq!(index.change(replace("other")), Err(FileError::Changed("b/k".into())));
    let newer = index.change(replace("tag")).unwrap();
    assert_eq!(index.garbage(), []);
    assert_eq!(index.propose(again, create()), Ok(created));
    for _ in 0..1 << 16 {
        index.change(ObjectChange::Delete { paths: vec![], expect: Expect::Anything }).unwrap();
    }
    assert_eq!(index.query::<FileInfo>(IndexQuery::Stat("b/k".into())).unwrap().id, newer);
    assert!(matches!(index.propose(again, create()), Err(FileError::Unknown(_))));
    index.propose(Attempt { is_repeated: true, ..attempt() }, replace("tag")).unwrap();
}

#[test]
fn a_listing_loses_no_key_after_a_marker() {
    let mut index = Replica::with_bucket();
    for path in ["b/a-b", "b/a/", "b/a/b", "b/a0"] {
        index.change(put(path, Expect::Anything)).unwrap();
    }
    for (prefix, delimiter, expected) in [
        ("b/", "", "b/a-b b/a/ b/a/b b/a0"),
        ("b/", "/", "b/a-b b/a/ b/a0"),
        ("b/a/", "/", "b/a/ b/a/b"),
        ("b/", "a", "b/a"),
    ] {
        let (mut next, mut names) = (Some(String::new()), Vec::new());
        while let Some(after) = next {
            let list =
                ListObjects { prefix: prefix.into(), delimiter: delimiter.into(), after, limit: 1 };
            let page: ObjectPage =
                index.query(IndexQuery::Objects(ObjectQuery::List(list))).unwrap();
            names.extend(page.objects.into_iter().map(|own| own.file.path).chain(page.prefixes));
            next = page.next;
        }
        assert_eq!(names.join(" "), expected);
    }
    assert_eq!(index.query::<Page>(IndexQuery::List(List::below("b"))).unwrap().files.len(), 3);
}

#[test]
fn buckets_with_and_without_a_record_are_listed_once() {
    let (mut index, names) = (Replica::new(), Vec::from_iter((1000..3000).map(|n| n.to_string())));
    for (at, name) in names.iter().enumerate() {
        if at % 3 != 0 {
            index.change(ObjectChange::CreateBucket(name.clone())).unwrap();
        }
        if at % 3 != 1 {
            index.put(&format!("{name}/a"));
        }
    }
    let (mut next, mut listed) = (Some(String::new()), Vec::new());
    while let Some(after) = next {
        let page: BucketPage =
            index.query(IndexQuery::Objects(ObjectQuery::Buckets(after))).unwrap();
        listed.extend(page.buckets.into_iter().map(|bucket| bucket.name));
        next = page.next;
    }
    assert_eq!(listed, names);
}

#[test]
fn a_part_becomes_garbage_when_no_upload_object_or_hold_needs_it() {
    let mut index = Replica::with_bucket();
    let (upload, abandoned) = (index.multipart(), index.multipart());
    let [replaced, unused, second, first] = [1, 2, 7, 1].map(|number| index.part(&upload, number));
    let (before_ms, open) = (attempt().now_ms, index.part(&abandoned, 1));
    let complete = |parts| {
        let (upload, attributes) = (upload.clone(), Attributes::default());
        ObjectChange::Complete { upload, parts, attributes, expect: Expect::Absent }
    };
    index.change(complete(vec![replaced, second])).unwrap_err();
    let [released, expired] = [(); 2].map(|()| {
        assert_eq!(index.change(complete(vec![first, second])), Ok(upload.id));
        Version { path: "b/k".into(), id: index.change(ObjectChange::Hold("b/k".into())).unwrap() }
    });
    assert_eq!(index.commit(&expired, Condition::Always), Err(FileError::UploadClosed));
    assert_eq!(index.apply(IndexCommand::Remove(vec![upload])), Ok(true));
    assert_eq!(index.apply(IndexCommand::ExpireMultiparts { before_ms }), Ok(true));
    assert_eq!(index.garbage(), [replaced.1, unused.1]);

    let mut batch = WriteBatch::default();
    index.1.on_restored(0, &mut batch).unwrap();
    index.0.write(batch).unwrap();
    index.change(ObjectChange::Release(released)).unwrap();
    assert_eq!(index.garbage(), [replaced.1, unused.1]);
    let pieces: Vec<Piece> =
        index.query(IndexQuery::Locate { file: expired.clone(), index: 0 }).unwrap();
    let pieces = Vec::from_iter(pieces.iter().map(|own| (own.key.block.id, own.end)));
    assert_eq!(pieces, [(first.1, 700_000), (second.1, 348_576)]);

    assert_eq!(index.apply(IndexCommand::Expire(vec![(expired.id, 0)])), Ok(true));
    assert_eq!(index.apply(IndexCommand::ExpireMultiparts { before_ms: u64::MAX }), Ok(true));
    assert_eq!(index.garbage(), [replaced, unused, second, first, open].map(|part| part.1));
    index.multipart();
    index.change(ObjectChange::DeleteBucket("b".into())).unwrap();
    assert_eq!(index.1.summary().bytes, 0);
}

fn set_rules() -> ObjectChange {
    let (key, value) = (property::LIFECYCLE.into(), Some("rules".into()));
    ObjectChange::SetBucketProperty { name: "b".into(), key, value }
}

fn set(path: &str, key: &str) -> ObjectChange {
    ObjectChange::SetProperty { path: path.into(), key: key.into(), value: Some("a".into()) }
}

impl Replica {
    fn scanned(&mut self) -> Vec<(Object, ContentId)> {
        let all = IndexQuery::ExpiryPage(ListObjects::below("b/", String::new()));
        self.query::<ExpiryPage>(all).unwrap().objects
    }

    fn tick(&mut self, from_ms: u64, to_ms: u64) -> bool {
        self.apply(IndexCommand::Tick { from_ms, to_ms }).unwrap()
    }

    fn age_ms(&mut self, id: ContentId) -> u64 {
        self.query::<Vec<u64>>(IndexQuery::Ages(vec![id])).unwrap()[0]
    }

    fn move_away_and_back(&mut self, path: &str) {
        for (from, to) in [(path, "c/k"), ("c/k", path)] {
            let pairs = vec![(from.into(), to.into())];
            let rename = Rename { from_prefix: String::new(), to_prefix: String::new(), pairs };
            assert_eq!(self.apply(IndexCommand::Rename(rename)), Ok(true));
        }
    }

    fn complete(&mut self, upload: Version, part: (u32, ContentId)) {
        let (attributes, expect) = (Attributes::default(), Expect::Anything);
        self.change(ObjectChange::Complete { upload, parts: vec![part], attributes, expect })
            .unwrap();
    }

    /// A step that deletes all that the bucket has now.
    fn expire_all(&mut self, multiparts: Vec<Version>) -> IndexCommand {
        let objects = self.scanned();
        let from = self.1.activity().expiries()["b"].clone();
        let to = crate::Expiry { cursor: None, ..from.clone() };
        IndexCommand::AdvanceExpiry(crate::ExpiryStep {
            bucket: "b".into(),
            from,
            to,
            objects,
            multiparts,
        })
    }
}

#[test]
fn expiry_spares_what_has_changed_since_its_scan() {
    let mut index = Replica::with_bucket();
    index.change(set_rules()).unwrap();
    for path in ["b/moved", "b/old", "b/replaced", "b/tagged"] {
        index.change(put(path, Expect::Absent)).unwrap();
    }
    let by_old_rules = index.expire_all(Vec::new());
    index.change(set_rules()).unwrap();
    assert_eq!(index.apply::<bool>(by_old_rules), Ok(false));

    let upload = index.multipart();
    let (_, part) = index.part(&upload, 1);
    assert!(index.tick(0, 1));
    let step = index.expire_all(vec![upload]);
    index.move_away_and_back("b/moved");
    index.change(put("b/replaced", Expect::Present)).unwrap();
    index.change(set("b/tagged", property::TAGS)).unwrap();
    assert_eq!(index.apply::<bool>(step), Ok(true));
    let left = Vec::from_iter(index.scanned().into_iter().map(|(own, _)| own.file.path));
    assert_eq!(left, ["b/moved", "b/replaced", "b/tagged"]);
    assert_eq!(index.garbage(), [part]);
}

#[test]
fn no_clock_and_no_order_of_ticks_makes_anything_older_than_it_is() {
    for seed in (0..50).map(synod_features::seed) {
        let (mut index, mut rng) = (Replica::with_bucket(), fastrand::Rng::with_seed(seed));
        index.put("b/k");
        let (mut upload, mut multipart) = (index.begin("b/k"), index.multipart());
        let (mut real_ms, mut arrived_ms, mut opened_ms) = (0, 0, 0);
        // The uptime that each node has seen, and when.
        let mut seen = [(0, 0); 3];
        for _ in 0..200 {
            real_ms += rng.u64(1..1000);
            let (node, action) = (rng.usize(..3), rng.u32(..40));
            match action {
                0 => {
                    let wrong = Attempt { now_ms: rng.u64(..1 << 20), ..attempt() };
                    index.propose(wrong, put("b/k", Expect::Anything)).unwrap();
                }
                1 => {
                    index.commit(&upload, Condition::Always).unwrap();
                    upload = index.begin("b/k");
                }
                2 => {
                    let part = index.part(&multipart, 1);
                    index.complete(multipart, part);
                    (multipart, opened_ms) = (index.multipart(), real_ms);
                }
                3 => index.move_away_and_back("b/k"),
                4..25 => seen[node] = (index.1.activity().uptime_ms(), real_ms),
                _ => _ = index.tick(seen[node].0, seen[node].0 + real_ms - seen[node].1),
            }
            if action < 4 {
                arrived_ms = real_ms;
            }
            let arrival = index.scanned()[0].1;
            assert!(index.age_ms(arrival) <= real_ms - arrived_ms, "seed {seed}");
            assert!(index.age_ms(multipart.id) <= real_ms - opened_ms, "seed {seed}");
        }
        let (arrival, uptime_ms) = (index.scanned()[0].1, index.1.activity().uptime_ms());
        assert!(index.tick(uptime_ms, real_ms + 1) && index.tick(real_ms + 1, 2 * real_ms + 1));
        assert!(index.age_ms(arrival) >= real_ms, "seed {seed}");
    }
}

#[test]
fn a_buckets_date_ignores_the_clock_until_its_rules_are_deleted() {
    let date_after_setting = |index: &mut Replica, now_ms| {
        index.propose(Attempt { now_ms, ..attempt() }, set_rules()).unwrap();
        let reports: std::collections::BTreeMap<String, BucketReport> =
            index.query(IndexQuery::Reports(String::new())).unwrap();
        reports["b/"].expiry_time_ms
    };
    let mut index = Replica::with_bucket();
    assert_eq!(date_after_setting(&mut index, 900), Some(900));
    assert!(index.tick(0, 5000) && index.tick(5000, 5100));
    assert_eq!(date_after_setting(&mut index, 8000), Some(1000));
    let (name, key) = ("b".into(), property::LIFECYCLE.into());
    index.change(ObjectChange::SetBucketProperty { name, key, value: None }).unwrap();
    assert_eq!(date_after_setting(&mut index, 8000), Some(8000));
}

#[test]
fn a_clock_that_is_ahead_makes_no_multipart_upload_idle() {
    let idle = |index: &mut Replica| -> Vec<(Version, ContentId)> {
        index.query(IndexQuery::IdleMultiparts { before_ms: u64::MAX, idle_ms: 100 }).unwrap()
    };
    let mut index = Replica::with_bucket();
    let (abandoned, resumed) = (index.multipart(), index.multipart());
    let (_, part) = index.part(&abandoned, 1);
    assert!(index.tick(0, 500) && index.tick(500, 599));
    assert_eq!(index.apply(IndexCommand::ExpireMultiparts { before_ms: u64::MAX }), Ok(true));
    assert_eq!(idle(&mut index), []);
    assert!(index.tick(599, 600));
    let both = idle(&mut index);
    assert_eq!(both.len(), 2);
    index.part(&resumed, 1);
    assert_eq!(index.apply(IndexCommand::AbortIdle(both)), Ok(true));
    assert_eq!((idle(&mut index), index.garbage()), (vec![], vec![part]));
}

#[test]
fn only_its_uploader_may_continue_an_open_upload() {
    let mut index = Replica::with_bucket();
    let allowed = |index: &mut Replica, upload: &Version| {
        ["uploader", "other"].map(|user| {
            let query = IndexQuery::MayContinue { upload: upload.clone(), user: user.into() };
            index.query::<bool>(query).unwrap()
        })
    };
    let (plain, multipart) = (index.begin("b/k"), index.multipart());
    for upload in [&plain, &multipart] {
        assert_eq!(allowed(&mut index, upload), [false, false]);
        let command = IndexCommand::SetUploader { upload: upload.clone(), user: "uploader".into() };
        assert_eq!(index.apply::<bool>(command), Ok(true));
        index.part(&multipart, 1);
        assert_eq!(allowed(&mut index, upload), [true, false]);
    }
    index.commit(&plain, Condition::Always).unwrap();
    assert_eq!(allowed(&mut index, &plain), [true, true]);
    assert_eq!(allowed(&mut index, &Version { id: ContentId(1000), ..plain }), [false, false]);
    let part = index.part(&multipart, 1);
    index.complete(multipart.clone(), part);
    assert_eq!(allowed(&mut index, &multipart), [true, false]);
}

#[test]
fn the_list_of_public_objects_follows_moves_and_replacements() {
    let mut index = Replica::with_bucket();
    for path in ["b/moved", "b/replaced"] {
        index.change(put(path, Expect::Absent)).unwrap();
        index.change(set(path, property::ACL)).unwrap();
    }
    index.change(put("b/replaced", Expect::Present)).unwrap();
    let pairs = vec![("moved".into(), "k".into())];
    let rename =
        synod_request::files::Rename { from_prefix: "b/".into(), to_prefix: "c/".into(), pairs };
    index.change(ObjectChange::Move { rename, replaces: false }).unwrap();
    let reports: std::collections::BTreeMap<String, crate::BucketReport> =
        index.query(IndexQuery::Reports(String::new())).unwrap();
    assert_eq!(Vec::from_iter(reports.into_values().flat_map(|own| own.public_objects)), ["c/k"]);
}
