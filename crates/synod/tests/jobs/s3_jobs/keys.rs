//! Keys as people and other tools have made them.

use tempfile::TempDir;

use super::{env, parts_in, succeed, text};
use synod_testkit::cluster::Cluster;
use synod_testkit::parts::parts;
use synod_testkit::s3::S3;

#[test]
fn objects_are_read_whatever_their_keys_are_and_folders_that_are_keys_are_no_inputs() {
    let folder = TempDir::new().unwrap();
    let Some(s3) = S3::start(folder.path()) else { return };
    let keys = [
        "in/a//b",
        "in//a",
        "in/./a",
        "in/x/../a",
        "in/a%20b+c%25d",
        "in/%C3%A4",
        "in/%20",
        "in/x/",
        "/in/a",
    ];
    for (number, key) in keys.iter().enumerate() {
        s3.put(key, format!("{number}\n").as_bytes());
    }
    for marker in ["in/", "in/empty/", "out/", "out/sub/"] {
        s3.put(marker, b"");
    }
    let at = s3.address();
    let sort = ["run", "sort", "--quiet", "--reduces", "1", "--output"];
    let (all, lead) = ("0\n1\n2\n3\n4\n5\n6\n7\n", "8\n");
    for (number, (input, expected)) in [
        ("s3://jobs/in", all),
        ("s3://jobs/i*/", all),
        ("s3://jobs//in", lead),
        ("s3://jobs/in/a//b", "0\n"),
        ("s3://jobs/in/x/../a", "3\n"),
        ("s3://jobs/in/a b+c%d", "4\n"),
    ]
    .into_iter()
    .enumerate()
    {
        let output = folder.path().join(format!("out-{number}"));
        succeed(&at, &[&sort[..], &[text(&output), input]].concat());
        let found = parts(&output).remove("part-00000").unwrap();
        assert_eq!(String::from_utf8(found).unwrap(), expected, "{input}");
    }

    // On a cluster names travel in records, and an output may be a folder that somebody has made.
    let cluster = Cluster::start_within(1, |_| env(&at), &[]);
    let (endpoints, staging) = (cluster.endpoints(), cluster.folder().join("staging"));
    let there = ["s3://jobs/out/", "s3://jobs/in", "--endpoints", &endpoints, "--staging"];
    succeed(&at, &[&sort[..], &there, &[text(&staging)]].concat());
    for marker in ["out/", "out/sub/"] {
        s3.remove(marker);
    }
    assert_eq!(parts_in(&s3, "out")["part-00000"], all.as_bytes());
}
