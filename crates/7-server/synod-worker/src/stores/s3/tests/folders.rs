//! The folders that backups use, on a store that fails requests and loses responses.

use std::io::{self, Write};

use super::*;
use crate::stores::Folder;

/// A store that gives every kind of request for every object this outcome once.
fn failing_once(outcome: fn(&Request) -> Outcome) -> Server {
    let seen = Mutex::new(BTreeSet::new());
    Server::start(move |request| {
        let kind = (request.method.clone(), request.key.clone(), request.query.clone());
        if seen.lock().unwrap().insert(kind) { outcome(request) } else { Outcome::Usual }
    })
}

fn open(server: &Server, limits: Limits) -> Box<dyn Folder> {
    buckets_with(server, limits).folder("s3://bucket/saved").unwrap()
}

fn stream(folder: &dyn Folder, name: &str, contents: &[u8]) -> io::Result<()> {
    let mut file = folder.create(name)?;
    file.write_all(contents)?;
    file.finish()
}

/// Makes every request that a backup and its retention make.
fn use_folder(server: &Server, limits: Limits) {
    let folder = open(server, limits);
    stream(&*folder, "backup", b"streamed").unwrap();
    folder.put("piece", b"whole".to_vec()).unwrap();
    assert_eq!(folder.list().unwrap(), [("backup".to_owned(), 8), ("piece".to_owned(), 5)]);
    assert_eq!(io::read_to_string(folder.open("backup").unwrap().0).unwrap(), "streamed");
    folder.delete("piece").unwrap();
    assert_eq!(server.keys(), ["saved/backup"]);
}

#[test]
fn a_timeout_that_the_store_reports_fails_no_request() {
    let server = failing_once(|request| match request.method.as_str() {
        "PUT" | "POST" => Outcome::Refused(400, "<Error><Code>RequestTimeout</Code></Error>"),
        _ => Outcome::Usual,
    });
    use_folder(&server, Limits::default());
}

#[test]
fn a_server_error_fails_no_request() {
    let server = failing_once(|_| Outcome::Refused(503, "<Error><Code>SlowDown</Code></Error>"));
    use_folder(&server, Limits::default());
}

#[test]
fn a_lost_response_fails_no_request_even_if_it_is_noticed_after_the_retry_timeout() {
    for retry_timeout in [Limits::default().retry_timeout, Duration::ZERO] {
        let limits = Limits { retry_timeout, ..Limits::default() };
        use_folder(&failing_once(|_| Outcome::ResponseLost), limits);
    }
}

#[test]
fn an_older_object_with_the_same_name_and_size_does_not_pass_for_a_failed_upload() {
    let server = Server::start(|request| match request.completes() {
        true => Outcome::Refused(404, "<Error><Code>NoSuchUpload</Code></Error>"),
        false => Outcome::Usual,
    });
    server.put("saved/backup", b"old");
    let error = stream(&*open(&server, Limits::default()), "backup", b"new").unwrap_err();
    assert!(error.to_string().contains("NoSuchUpload"), "{error}");
    assert_eq!((server.get("saved/backup"), server.uploads()), (b"old".to_vec(), 0));
}

#[test]
fn a_file_of_several_parts_is_stored_in_order_and_a_dropped_one_leaves_nothing() {
    let (server, contents) = (Server::start(usual), [vec![1; 8 << 20], vec![2; 9]].concat());
    let folder = open(&server, Limits::default());
    stream(&*folder, "backup", &contents).unwrap();
    folder.create("dropped").unwrap().write_all(b"unfinished").unwrap();
    assert!(server.get("saved/backup") == contents);
    assert_eq!((server.keys().len(), server.uploads()), (1, 0));
}
