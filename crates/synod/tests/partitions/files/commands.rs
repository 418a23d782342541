//! `synod files`, `hadoop fs` and the SDK.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use synod_testkit::pty::OnTerminal;

use super::*;

#[test]
fn files_of_all_sizes_come_back_unchanged_and_their_removal_frees_the_disk() {
    let f = Fixture::start(1, &[]);
    assert_eq!(f.run("files ls"), "");
    let sizes = [0, 1, 16 << 10, (16 << 10) + 1, MIB, MIB + 1, 65 * MIB + 7];
    sizes.iter().for_each(|size| f.write(&format!("in/sub/{size}"), random(*size)));
    let (shown, status) = OnTerminal::start(&mut f.command("files put in /"), 100).finish();
    assert!(
        status.success() && shown.contains("uploading") && shown.contains("uploaded 7 files"),
        "{shown}"
    );
    f.run("files get synod://in out");
    for size in sizes {
        assert!(fs::read(f.local(&format!("out/sub/{size}"))).unwrap() == random(size), "{size}");
    }
    assert_eq!(f.run("files ls in").trim(), "in/sub/");
    assert_eq!(f.run("files ls -r --json").lines().count(), sizes.len());
    assert!(!f.run("table list").contains("files:"));

    let large = f.wait(f.files.stat(&format!("in/sub/{}", sizes[6])));
    let across_blocks = f.wait(f.files.read(&large, (64 << 20) - 2..(64 << 20) + 3).collect());
    assert_eq!(across_blocks, random(sizes[6])[64 * MIB - 2..][..5]);
    let mut download = f.files.read(&large, 0..u64::MAX);
    f.wait(download.next());
    f.wait(f.files.put(&large.path, "new"));
    assert_eq!(f.runtime.block_on(download.next()), Err(FileError::Changed(large.path.clone())));
    assert_eq!(f.run(&format!("files get {} -", large.path)), "new");

    f.refuses("files put --no-clobber in/sub/0 in/sub/1", "already exists");
    f.refuses("files put in out/../in x/", "two sources");
    f.refuses("files rm in", "use -r");
    f.refuses("files rm -r /", "root");
    f.run("files rm -r in");
    f.refuses("files get in", "does not exist");
    f.wait_until_each_disk_has(0);
}

#[test]
fn more_files_than_a_page_are_listed_and_removed() {
    let f = Fixture::start(1, &[]);
    (0..1010).for_each(|number| f.write(&format!("many/{number:04}"), "x"));
    f.run("files put many many");
    assert!(
        f.run("files ls many")
            .lines()
            .map(|line| line[line.len() - 4..].parse())
            .eq((0..1010).map(Ok))
    );
    f.web.get(&format!("{ROOT}/many/")).assert_contains(r#""next":"many/0999""#);
    f.web
        .get(&format!("{ROOT}/many/?after=many/0999"))
        .assert_contains(r#""next":null"#)
        .assert_lacks("0999");
    f.web
        .get("/console/files")
        .follow("many/")
        .assert_lacks("0050")
        .follow("Next page")
        .assert_contains("0050");
    assert_eq!(f.wait(f.files.remove_below("many")), 1010);
    assert_eq!(f.paths(""), "");
}

#[test]
fn a_copy_goes_on_past_entries_that_it_cannot_take_and_can_be_resumed() {
    let f = Fixture::start(1, &[]);
    for name in ["in/a", "in/c"] {
        f.write(name, "1");
    }
    fs::write(f.local("in").join(OsStr::from_bytes(b"b\xff")), "1").unwrap();
    std::os::unix::fs::symlink("gone", f.local("in/a-link")).unwrap();
    f.wait(f.files.put("d/a", "old"));
    f.refuses("files put --no-clobber in/. d/", "in/./a-link");
    assert_eq!(f.paths(""), "d/a d/c");
    f.write("out/d/a", "local");
    f.refuses("files get --no-clobber d out", "File exists");
    assert_eq!(fs::read(f.local("out/d/c")).unwrap(), b"1");

    for line in ["files put --resume --json in/a in/c d", "files get --resume --json d out"] {
        assert!(!f.run(line).contains(r#""files":0"#));
        assert!(f.run(line).contains(r#""skipped_files":2"#));
    }
    assert_eq!(fs::read(f.local("out/d/a")).unwrap(), b"1");
    f.write("in/c", "2");
    f.run("files put --resume in/c d");
    f.write("out/d/c", "3");
    f.run("files get --resume d out");
    assert_eq!(fs::read(f.local("out/d/c")).unwrap(), b"2");
    f.refuses("files rm d/none d/a", "does not exist");
    assert_eq!(f.paths(""), "d/c");
}

#[test]
fn a_move_renames_replaces_and_never_drops_a_source() {
    let f = Fixture::start(1, &[]);
    for path in ["a", "d/a", "d/e/b"] {
        f.wait(f.files.put(path, path));
    }
    f.refuses("files mv a a", "itself");
    f.refuses("files mv d d/e", "into itself");
    f.refuses("files mv --no-clobber a d", "already exists");
    assert_eq!(f.run("files mv --json d x"), "{\"files\":2}\n");
    f.refuses("files mv none a x/a y", "two sources");
    assert_eq!(f.paths(""), "x/a x/e/b y/a");
    f.run("files mv y/a x");
    assert_eq!((f.paths(""), f.wait(f.files.get("x/a"))), ("x/a x/e/b".into(), "a".into()));
}

#[test]
fn hadoop_fs_works_on_the_files_of_the_cluster() {
    let f = Fixture::start(1, &[]);
    let hadoop = |line: &str| f.run(&format!("hadoop fs {line}"));
    f.write("a.txt", "one\n");
    f.write("b.zst", zstd::encode_all(&b"two\n"[..], 1).unwrap());
    hadoop("-mkdir -p synod://d");
    hadoop("-put a.txt synod://d");
    f.refuses("hadoop fs -put a.txt synod://d", "already exists");
    hadoop("-moveFromLocal b.zst synod:///d/");
    assert!(!f.local("b.zst").exists());
    assert!(hadoop("-ls synod://d").starts_with("Found 2 items\n-rw"));
    assert_eq!(hadoop("-text synod://*/*.{txt,zst}"), "one\ntwo\n");
    hadoop("-cp synod://d/a.txt synod://e/c.txt");
    hadoop("-touchz synod://e/empty");
    hadoop("-mv synod://e synod://d");
    f.refuses("hadoop fs -mv synod://d synod://d", "subdirectory");
    assert_eq!(hadoop("-ls -R -C synod://d/e"), "synod://d/e/c.txt\nsynod://d/e/empty\n");
    assert_eq!(hadoop("-du -s synod://d/e"), "4  4  synod://d/e\n");
    hadoop("-test -z synod://d/e/empty");
    f.refuses("hadoop fs -test -d synod://e", "");
    hadoop("-getmerge synod://d/a.txt synod://d/e merged");
    hadoop("-get synod://d/e");
    assert_eq!(
        ["merged", "e/c.txt"].map(|name| fs::read_to_string(f.local(name)).unwrap()),
        ["one\none\n", "one\n"]
    );
    f.refuses("hadoop fs -cat synod://x", "cat: `synod://x': No such file or directory");
    f.refuses("hadoop fs -rm -r synod://x d", "expected a synod:// path");
    assert_eq!(hadoop("-rm -r synod://d"), "Deleted synod://d\n");
    assert_eq!(f.paths(""), "");
}
