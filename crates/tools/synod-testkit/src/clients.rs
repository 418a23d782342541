//! Test programs in Go, Java, Node and Python, and the libraries that `.ci/run clients` installs for them.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{fixture, leave_out, target_dir};

/// Where the libraries of a language, or a program such as Prometheus, are installed.
pub fn libraries(language: &str) -> PathBuf {
    target_dir().join("clients").join(language)
}

/// The source of a test program.
pub fn program(path: &str) -> PathBuf {
    fixture("clients").join(path)
}

/// The grpc-go xDS client, built in `folder`; `None` if the test must be skipped.
pub fn xds_client(folder: &Path) -> Option<Command> {
    let go = libraries("go");
    if !go.join("pkg/mod/github.com/envoyproxy").exists() {
        leave_out("grpc-go over xDS (`.ci/run packages clients`)", "SYNOD_TEST_REQUIRE_CLIENTS");
        return None;
    }
    let (mut build, built) = (Command::new(go.join("bin/go")), folder.join("xds-go"));
    build.env("GOPATH", go).envs([("GOPROXY", "off"), ("CGO_ENABLED", "0")]);
    build.current_dir(program("xds-go")).args(["build", "-buildvcs=false", "-o"]).arg(&built);
    assert!(build.status().unwrap().success());
    Some(Command::new(built))
}
