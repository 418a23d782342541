//! What stores answer rarely: to keys with narrow rights, to two at a time, after minutes; and keys of all
//! kinds.

mod folders;
mod server;

use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use synod_jobs::commit::{Manifest, Part, SUCCESS};
use synod_jobs::input::InputStore;
use synod_jobs::side_files::SideFile;
use synod_jobs::{InputFormat, JobError, OutputStore, Progress, Publication};
use tempfile::TempDir;

use super::{Buckets, Limits};
use crate::stores::background;
use server::{Outcome, Request, Server};

/// The buckets of a server, for a client with these limits.
fn buckets_with(server: &Server, limits: Limits) -> Buckets {
    let endpoint = format!("http://{}", server.address);
    let variables = [
        ("AWS_ENDPOINT_URL", endpoint.as_str()),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "somebody"),
        ("AWS_SECRET_ACCESS_KEY", "something"),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    Buckets::with(variables.into(), limits, background::runtime)
}

fn buckets(server: &Server) -> Buckets {
    buckets_with(server, Limits::default())
}

fn usual(_: &Request) -> Outcome {
    Outcome::Usual
}

/// The keys of the inputs that a name stands for.
fn inputs(buckets: &Buckets, name: &str) -> Result<Vec<String>, JobError> {
    let found = buckets.list(Path::new(name), &InputFormat::default(), &Progress::new())?;
    let key = |path: &Path| path.to_str().unwrap()["s3://bucket/".len()..].to_owned();
    Ok(found.iter().map(|input| key(&input.path)).collect())
}

/// Claims an output and publishes files in it.
fn write(buckets: &Buckets, output: &str, files: &Files) -> Result<(), JobError> {
    let output = Path::new(output);
    let mark = buckets.claim(output, None)?;
    let (folder, manifest) = (files.folder.path(), &files.manifest);
    let files = Publication { output, mark: &mark, folder, manifest };
    buckets.publish(&files, &Progress::new())
}

/// What a job has written.
struct Files {
    folder: TempDir,
    manifest: Manifest,
}

impl Files {
    /// A part file, and a file that a task has written beside it.
    fn new(part: &[u8], side: &[u8]) -> Files {
        let folder = TempDir::new().unwrap();
        let file = |name: &str, bytes: &[u8]| {
            std::fs::write(folder.path().join(name), bytes).unwrap();
            (name.to_owned(), bytes.len() as u64)
        };
        let (name, bytes) = file("part-00000", part);
        let parts = vec![Part { name, bytes, records: 1, crc32c: 17 }];
        let (name, bytes) = file("side", side);
        let side_files = vec![SideFile { name, bytes }];
        let manifest = Manifest { parts, side_files, ..Manifest::default() };
        file(SUCCESS, &serde_json::to_vec(&manifest).unwrap());
        Files { folder, manifest }
    }

    fn small() -> Files {
        Files::new(b"a line\n", b"beside")
    }

    /// Both go in parts.
    fn large() -> Files {
        Files::new(&vec![b'p'; 9 << 20], &vec![b's'; 10 << 20])
    }
}

/// What a key is told that may read, write and list in one folder alone: also of what is not there.
fn only_in(folder: &'static str) -> impl Fn(&Request) -> Outcome {
    move |request| {
        let lists = request.query.contains_key("list-type");
        let asked = request.query.get("prefix").filter(|_| lists).unwrap_or(&request.key);
        let reads = !lists && matches!(request.method.as_str(), "GET" | "HEAD");
        let deletes = request.query.contains_key("delete");
        match asked.starts_with(folder) && (request.exists || !reads) || deletes {
            true => Outcome::Usual,
            false => Outcome::Refused(403, "<Error><Code>AccessDenied</Code></Error>"),
        }
    }
}

#[test]
fn a_key_with_rights_for_one_folder_alone_reads_and_writes_there() {
    for (folder, output) in
        [("mine/", "s3://bucket/mine/a/out"), ("mine/out/", "s3://bucket/mine/out")]
    {
        let server = Server::start(only_in(folder));
        let buckets = buckets(&server);
        server.put("other/x", b"x");
        buckets.check_absent(Path::new(output)).unwrap();
        write(&buckets, output, &Files::small()).unwrap();
        let key = &output["s3://bucket/".len()..];
        let written = ["_SUCCESS", "part-00000", "side"].map(|name| format!("{key}/{name}"));
        assert_eq!(server.keys()[..3], written);
        assert_eq!(inputs(&buckets, output).unwrap(), written[1..]);
        assert_eq!(inputs(&buckets, &format!("{output}/part-*")).unwrap(), written[1..2]);
        // What is there is seen, and what may not be looked at is not taken for empty.
        let error = write(&buckets, output, &Files::small()).unwrap_err();
        assert!(matches!(error, JobError::OutputExists { .. }), "{error}");
        for denied in [
            inputs(&buckets, "s3://bucket/other").unwrap_err(),
            inputs(&buckets, "s3://bucket/other/x").unwrap_err(),
            write(&buckets, "s3://bucket/other/out", &Files::small()).unwrap_err(),
        ] {
            assert!(denied.to_string().contains("access denied"), "{denied}");
        }
        let error = inputs(&buckets, &format!("{output}/none")).unwrap_err();
        assert!(matches!(error, JobError::InputMissing { .. }), "{error}");
    }
}

#[test]
fn an_output_is_complete_though_its_mark_may_not_be_removed() {
    let denied = "<DeleteResult><Error><Key>out/_temporary</Key><Code>AccessDenied</Code>\
                  <Message>Access Denied</Message></Error></DeleteResult>";
    let server = Server::start(move |request| match request.query.contains_key("delete") {
        true => Outcome::Refused(200, denied),
        false => Outcome::Usual,
    });
    write(&buckets(&server), "s3://bucket/out", &Files::small()).unwrap();
    assert!(server.keys().contains(&"out/_SUCCESS".to_owned()));
}

#[test]
fn a_claim_that_meets_another_request_is_tried_again_and_one_that_comes_second_is_refused() {
    // Any object may be met by another request, not only the mark.
    let met = Mutex::new(BTreeSet::new());
    let server = Server::start(move |request| {
        match request.method == "PUT" && met.lock().unwrap().insert(request.key.clone()) {
            true => Outcome::Refused(409, "<Error><Code>ConditionalRequestConflict</Code></Error>"),
            false => Outcome::Usual,
        }
    });
    write(&buckets(&server), "s3://bucket/out", &Files::small()).unwrap();
    assert_eq!(server.keys(), ["out/_SUCCESS", "out/part-00000", "out/side"]);
    let server = Server::start(|request| match request.is("PUT", "out/_temporary") {
        true => Outcome::Refused(412, "<Error><Code>PreconditionFailed</Code></Error>"),
        false => Outcome::Usual,
    });
    let error = buckets(&server).claim(Path::new("s3://bucket/out"), None).unwrap_err();
    assert!(matches!(error, JobError::OutputExists { .. }), "{error}");
}

#[test]
fn a_conflict_that_does_not_end_is_no_output_that_exists() {
    let server = Server::start(|request| match request.is("PUT", "out/_temporary") {
        true => Outcome::Refused(409, "<Error><Code>ConditionalRequestConflict</Code></Error>"),
        false => Outcome::Usual,
    });
    let limits = Limits { retry_timeout: Duration::ZERO, ..Limits::default() };
    let error =
        buckets_with(&server, limits).claim(Path::new("s3://bucket/out"), None).unwrap_err();
    assert!(error.to_string().contains("ConditionalRequestConflict"), "{error}");
    assert!(!error.is_permanent());
}

#[test]
fn a_claim_whose_answer_is_lost_is_a_claim() {
    let server = Server::start(|request| match request.is("PUT", "out/_temporary") {
        true => Outcome::ResponseLost,
        false => Outcome::Usual,
    });
    let limits = Limits { retry_timeout: Duration::ZERO, ..Limits::default() };
    write(&buckets_with(&server, limits), "s3://bucket/out", &Files::small()).unwrap();
    assert_eq!(server.keys(), ["out/_SUCCESS", "out/part-00000", "out/side"]);
}

/// Writes large files to a server that does this to the first requests for an object to be made of its parts.
fn complete(limits: Limits, outcomes: impl Fn(usize) -> Outcome + Send + Sync + 'static) -> usize {
    let asked = std::sync::Arc::new(AtomicUsize::new(0));
    let count = asked.clone();
    let server = Server::start(move |request| match request.completes() {
        true => outcomes(count.fetch_add(1, SeqCst)),
        false => Outcome::Usual,
    });
    let files = Files::large();
    write(&buckets_with(&server, limits), "s3://bucket/out", &files).unwrap();
    assert_eq!(server.keys(), ["out/_SUCCESS", "out/part-00000", "out/side"]);
    for name in ["part-00000", "side"] {
        let file = std::fs::read(files.folder.path().join(name)).unwrap();
        assert!(server.get(&format!("out/{name}")) == file, "{name}");
    }
    assert_eq!(server.uploads(), 0);
    asked.load(SeqCst)
}

#[test]
fn parts_that_take_long_to_be_put_together_are_waited_for_and_not_asked_for_again() {
    let mut limits = Limits::default();
    limits.http.piece = Duration::from_millis(200);
    assert_eq!(complete(limits, |_| Outcome::Late(Duration::from_millis(400))), 2);
}

#[test]
fn an_error_in_an_answer_that_began_well_is_read_and_what_may_pass_is_tried_again() {
    let error = "\n <?xml version=\"1.0\"?>\n<Error><Code>InternalError</Code></Error>";
    let outcomes = move |asked: usize| match asked % 2 {
        0 => Outcome::Refused(200, error),
        _ => Outcome::Usual,
    };
    assert_eq!(complete(Limits::default(), outcomes), 4);
    // Also after the client's retry timeout.
    assert_eq!(
        complete(Limits { retry_timeout: Duration::ZERO, ..Limits::default() }, outcomes),
        4
    );
}

#[test]
fn parts_that_were_put_together_without_an_answer_are_an_object() {
    let outcomes =
        |asked: usize| if asked.is_multiple_of(2) { Outcome::ResponseLost } else { Outcome::Usual };
    assert_eq!(complete(Limits::default(), outcomes), 4);
    let mut limits = Limits { retry_timeout: Duration::ZERO, ..Limits::default() };
    limits.http.completion_piece = Duration::from_millis(100);
    assert_eq!(complete(limits, |_| Outcome::Unterminated), 2);
}

#[test]
fn parts_that_cannot_be_put_together_are_told_why_and_removed() {
    let server = Server::start(|request| match request.completes() {
        true => Outcome::Refused(200, "<Error><Code>InvalidPart</Code></Error>"),
        false => Outcome::Usual,
    });
    let error = write(&buckets(&server), "s3://bucket/out", &Files::large()).unwrap_err();
    assert!(error.to_string().contains("InvalidPart"), "{error}");
    assert_eq!(server.uploads(), 0);
}

#[test]
fn a_key_may_be_any_text() {
    let server = Server::start(usual);
    let mut keys = [
        "in//a",
        "in/a//b",
        "in/./a",
        "in/../a",
        "in/..",
        "in/a b",
        " in",
        "in/ ",
        "in/a+b%2Fc%",
        "in/\u{e4}\u{20ac}\u{1f980}",
        "in/a&amp;<b>",
        "in/tab\t\r\n\u{1}",
        "in/folder/",
        "/in",
        "/",
        "in/the-key-named-above",
        "in/a?b#c",
        "in/[x]*{y,z}",
    ];
    keys.sort();
    for key in keys {
        server.put(key, format!("{key:?}\n").as_bytes());
    }
    let buckets = buckets(&server);
    assert_eq!(inputs(&buckets, "s3://bucket").unwrap(), keys);
    let read = |name: &str| {
        let found = buckets.list(Path::new(name), &InputFormat::default(), &Progress::new());
        let found = found.unwrap();
        let texts = found.iter().map(|input| {
            let mut text = String::new();
            let mut reader = buckets.open(input, 0..input.bytes).unwrap();
            reader.read_to_string(&mut text).unwrap();
            text.trim_end().to_owned()
        });
        texts.collect::<Vec<_>>()
    };
    let text = |key: &&str| format!("{key:?}");
    assert_eq!(read("s3://bucket"), keys.iter().map(text).collect::<Vec<_>>());
    for key in keys.iter().filter(|key| !key.ends_with('/')) {
        assert_eq!(read(&format!("s3://bucket/{key}")), [text(key)]);
    }
    assert_eq!(inputs(&buckets, "s3://bucket/in/a//").unwrap(), ["in/a//b"]);
    assert_eq!(inputs(&buckets, "s3://bucket/in//*").unwrap(), ["in//a"]);
    assert_eq!(inputs(&buckets, "s3://bucket//").unwrap(), ["/", "/in"]);
}

#[test]
fn what_only_stands_for_a_folder_is_neither_an_input_nor_in_the_way_of_an_output() {
    let server = Server::start(usual);
    for (key, bytes) in [("in/", ""), ("in/sub/", ""), ("in/a", "a"), ("in/none_$folder$", "")] {
        server.put(key, bytes.as_bytes());
    }
    let buckets = buckets(&server);
    for name in ["s3://bucket/in", "s3://bucket/in/", "s3://bucket/in/*", "s3://bucket/i*"] {
        assert_eq!(inputs(&buckets, name).unwrap(), ["in/a"], "{name}");
    }
    // A folder that is empty, as one on a disk can be, and a pattern that has only itself to match.
    assert_eq!(inputs(&buckets, "s3://bucket/in/sub").unwrap(), [""; 0]);
    let error = inputs(&buckets, "s3://bucket/in/sub/*").unwrap_err();
    assert!(matches!(error, JobError::NothingMatches { .. }), "{error}");

    let output = Path::new("s3://bucket/in/sub");
    buckets.check_absent(output).unwrap();
    let mark = buckets.claim(output, None).unwrap();
    buckets.clean(output, &mark, &Progress::new()).unwrap();
    assert_eq!(server.keys(), ["in/", "in/a", "in/none_$folder$", "in/sub/"]);
    let error = buckets.check_absent(Path::new("s3://bucket/in")).unwrap_err();
    assert!(matches!(error, JobError::OutputExists { .. }), "{error}");
}
