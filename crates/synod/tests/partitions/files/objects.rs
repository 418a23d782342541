//! Objects with parts and attributes, as the rest of the product sees them.

use synod::files::Version;
use synod_files::objects::property::{ACL, LIFECYCLE, POLICY, TAGS};
use synod_files::objects::{Attributes, Expect, Object, Part};
use synod_tables::{FILE_CHUNKS_TABLE, Tables};

use super::replicas::find_damage;
use super::*;

impl Fixture {
    fn part(&self, upload: &Version, number: u32, bytes: &[u8]) -> Result<Part, FileError> {
        let mut writer = self.files.objects().writer(&upload.path);
        self.runtime.block_on(async {
            writer.write(bytes).await?;
            writer.finish_part(upload.id, number, Attributes::default()).await
        })
    }

    fn put_parts(&self, path: &str, contents: &[u8]) -> Object {
        let objects = self.files.objects();
        let upload = self.wait(objects.create_multipart(path, [].into()));
        let parts = (1..).zip(contents.chunks(PART_BYTES));
        let parts = Vec::from_iter(parts.map(|(at, bytes)| self.part(&upload, at, bytes).unwrap()));
        let attributes =
            Attributes { etag: "tag".into(), properties: [("a".into(), "b".into())].into() };
        self.wait(objects.complete(&upload, &parts, attributes, Expect::Anything))
    }
}

const PART_BYTES: usize = MIB + 70_001;

#[test]
fn an_object_with_parts_survives_a_move_both_kinds_of_restore_and_its_removal_during_a_download() {
    let (mut f, contents) = (Fixture::start(1, &[]), random(2 * PART_BYTES + 9));
    let objects = f.files.objects();
    f.wait(objects.create_bucket("b"));
    f.wait(objects.set_bucket_property("b", "cors", Some("rules".into())));
    let written = f.put_parts("b/old/k", &contents);
    f.wait(objects.writer("b/old/empty/").finish(Attributes::default(), Expect::Absent));
    f.run("hadoop fs -mv synod://b/old synod://b/between");
    f.run("files mv b/between b/new");
    assert_eq!(f.run("files ls b").trim(), "b/new/");
    f.run("backup create backups");
    f.cluster.nodes[0].kill();
    fs::remove_dir_all(f.local("n1")).unwrap();
    f.run("backup restore backups --name n1 --data n1");
    f.cluster.nodes[0].start();
    f.cluster.nodes[0].wait_ready();

    f.run("backup restore backups --directory b --as whole");
    assert_eq!(f.wait(objects.bucket("whole")).properties["cors"], "rules");
    let parts = f.wait(objects.parts(&f.wait(objects.head("whole/new/k")).file.version()));
    let sizes = Vec::from_iter(parts.iter().map(|part| part.size_bytes as usize));
    assert_eq!(sizes, [PART_BYTES, PART_BYTES, 9]);

    f.run("backup restore backups --directory b/new --as copy");
    assert_eq!(f.wait(objects.head("copy/k")).attributes, written.attributes);
    assert_eq!(f.run("files ls copy/empty"), "");
    assert!(f.wait(f.files.get("copy/k")) == contents);
    assert!(f.wait(f.files.get("b/new/k")) == contents);

    let (_, download) = f.wait(objects.open("b/new/k", |_| 5..u64::MAX));
    f.run("files rm -r b copy whole");
    f.wait(objects.delete_bucket("b"));
    f.wait_until_each_disk_has(2 * PART_BYTES);
    assert!(f.wait(download.collect()) == contents[5..]);
    wait_for("the release", TIMEOUT, || {
        // The client's tasks run only during a call.
        f.wait(objects.buckets());
        segments(&f.cluster.nodes[0]).is_empty().then_some(())
    });
}

#[test]
fn public_access_tags_and_rules_are_restored_but_a_copy_is_private() {
    let mut f = Fixture::start(1, &[]);
    let objects = f.files.objects();
    let policy = r#"{"Statement": {"Effect": "Allow", "Principal": "*",
        "Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/p/*"}}"#;
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status>\
        <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    f.wait(f.files.put("b/k", "x"));
    for (key, value) in [(TAGS, "a=b"), (ACL, "public-read")] {
        f.wait(objects.set_property("b/k", key, Some(value.into())));
    }
    for (key, value) in [(TAGS, "a=b"), (POLICY, policy), (LIFECYCLE, rules)] {
        f.wait(objects.set_bucket_property("b", key, Some(value.into())));
    }
    let properties = |f: &Fixture, name: &str| {
        let object = f.wait(objects.head(&format!("{name}/k")));
        [object.attributes.properties, f.wait(objects.bucket(name)).properties]
    };
    let original = properties(&f, "b");
    f.run("backup create backups");
    f.cluster.nodes[0].kill();
    fs::remove_dir_all(f.local("n1")).unwrap();
    f.run("backup restore backups --name n1 --data n1");
    f.cluster.nodes[0].start();
    f.cluster.nodes[0].wait_ready();
    assert_eq!(properties(&f, "b"), original);

    f.run("files rm b/k");
    f.wait(objects.delete_bucket("b"));
    f.run("backup restore backups --directory b");
    assert_eq!(properties(&f, "b"), original);
    f.run("backup restore backups --directory b --as copy");
    for own in properties(&f, "copy") {
        assert_eq!(Vec::from_iter(own.into_keys()), [TAGS]);
    }
}

#[test]
fn parts_count_toward_a_quota_and_a_lost_one_names_its_object() {
    let (f, contents) = (Fixture::start(1, &[]), random(50_000));
    let objects = f.files.objects();
    f.wait(objects.create_bucket("b"));
    f.put_parts("b/k", &contents);
    let segment = segments(&f.cluster.nodes[0]).remove(0);
    f.run("quota set directory b 60000");
    let upload = f.wait(objects.create_multipart("b/k", [].into()));
    f.part(&upload, 1, &contents).unwrap();
    assert!(matches!(f.part(&upload, 2, &contents), Err(FileError::QuotaExceeded(_))));
    f.wait(objects.abort_multipart(&upload));
    f.wait(f.files.put("b/kept", "x"));
    f.wait_until_each_disk_has(contents.len());

    fs::remove_file(segment).unwrap();
    find_damage(&f);
    let partition = wait_for("the finding", TIMEOUT, || {
        let report = String::from_utf8(f.command("doctor").output().unwrap().stdout).unwrap();
        report.split(' ').find(|word| word.starts_with("files:chunks/")).map(String::from)
    });
    assert!(f.run(&format!("give-up {partition} --yes")).contains("lost: the file b/k\n"));
    assert_eq!(f.paths(""), "b/kept");
}

#[test]
fn doctor_names_an_object_of_which_one_part_is_gone() {
    let f = Fixture::start(1, &[]);
    f.wait(f.files.objects().create_bucket("b"));
    let object = f.put_parts("b/k", &random(2 * PART_BYTES + 9));
    let doctor = || String::from_utf8(f.command("doctor").output().unwrap().stdout).unwrap();
    assert!(!doctor().contains("is gone"));
    fs::remove_file(segments(&f.cluster.nodes[0]).remove(0)).unwrap();
    find_damage(&f);
    // Unlike the command, this leaves the object in the index.
    let client = f.runtime.block_on(async { remote(&f.cluster.clients()) });
    for part in f.wait(f.files.objects().parts(&object.file.version())) {
        f.runtime
            .block_on(client.give_up(FILE_CHUNKS_TABLE, part.id.0 as u32 % 32, false))
            .unwrap();
    }
    let finding = "The data of 1 listed file is gone, so reads fail: \"b/k\".";
    wait_for("the finding", TIMEOUT, || doctor().contains(finding).then_some(()));
}
