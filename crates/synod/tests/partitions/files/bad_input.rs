//! Invalid paths, interrupted uploads and the quota. A full disk is in the `store` tests.

use std::io::Write;
use std::net::TcpStream;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use synod::files::{Call, Chunk, Commit, Condition, FileInfo, Layout, Version};
use synod_testkit::web_client::encoded;

use super::*;

#[test]
fn invalid_paths_and_chunks_are_refused() {
    let f = Fixture::start(1, &[]);
    f.write("x", "x");
    for path in ["../x", "a/../x", "a/./x", "a//x", &"x".repeat(4097)] {
        f.refuses(&format!("files put x {path}"), "path");
        f.refuses(&format!("run sort x --output synod://{path} --endpoints ALL"), "path");
        f.web.send("PUT", &format!("{ROOT}/{}", encoded(path)), "").is(400);
    }
    f.web.send("PUT", &format!("{ROOT}/../x"), &"x".repeat(20 * MIB)).is(400);
    for rest in ["../x", "%ff", "a%00", "?limit=0", "?limit=1001", "?other=1"] {
        f.web.get(&format!("{ROOT}/{rest}")).is(400);
    }
    let (id, _): (_, Layout) = f.wait(f.files.call(Call::Begin("a".into())));
    let upload = Version { path: "a".into(), id };
    let chunks = [
        Chunk { checksum: 1, bytes: "x".into() },
        Chunk::new(random(MIB + 1).into()),
        Chunk::new("".into()),
    ];
    let writes = chunks.map(|chunk| Call::Write { upload: upload.clone(), index: u64::MAX, chunk });
    let commits = [1, 1 << 20, u64::MAX].map(|size_bytes| {
        Call::Commit(Commit {
            upload: upload.clone(),
            size_bytes,
            inline: None,
            condition: Condition::Always,
        })
    });
    for call in writes.into_iter().chain(commits) {
        let result = f.runtime.block_on(f.files.call::<FileInfo>(call));
        assert!(matches!(result, Err(FileError::Invalid(_))), "{result:?}");
    }
    assert_eq!(f.paths(""), "");
    f.web.send("DELETE", "/synod/v1/tables/files:chunks", "").is(400);
}

#[test]
fn interrupted_uploads_keep_the_old_file_and_leave_no_chunks() {
    let f = Fixture::start(1, &[]);
    f.wait(f.files.put("a", "old"));
    let sockets = ["Content-Length: 9000000\r\n", "Transfer-Encoding: chunked\r\n\r\nffffff"].map(
        |framing| {
            let mut socket = TcpStream::connect(&f.web.address).unwrap();
            write!(socket, "PUT {ROOT}/a HTTP/1.1\r\nHost: localhost\r\n{framing}\r\n").unwrap();
            socket.write_all(&random(MIB + 5)).unwrap();
            socket
        },
    );
    let mut put =
        f.command("files put - a").stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    put.stdin.as_mut().unwrap().write_all(&random(MIB + 5)).unwrap();
    f.wait_until_each_disk_has(3 * MIB);
    assert_eq!(f.wait(f.files.get("a")), "old");
    drop(sockets);
    // As with Ctrl-C in a pipeline, the input ends right after the signal.
    kill_process(Pid::from_child(&put), Signal::INT).unwrap();
    let output = put.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130));
    assert!(String::from_utf8_lossy(&output.stderr).contains("interrupted"));
    f.wait_until_each_disk_has(0);
    assert_eq!(f.wait(f.files.get("a")), "old");
}

#[test]
fn an_upload_over_the_quota_fails_and_frees_its_space() {
    let f = Fixture::start(1, &["--quota-bytes", "3MiB"]);
    f.write("large", random(40 * MIB));
    f.refuses("files put large large", "out of space");
    f.wait_until_each_disk_has(0);
    f.web.send("PUT", &format!("{ROOT}/large"), &"x".repeat(40 * MIB)).is(507);
    f.wait_until_each_disk_has(0);
    f.wait(f.files.put("small", random(MIB)));
    assert_eq!(f.paths(""), "small");
}
