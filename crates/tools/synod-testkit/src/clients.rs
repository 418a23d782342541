//! Test programs in Go, Java, Node and Python, and the libraries that `.ci/install AREA` installs for them.

use std::fs::File;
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
        leave_out("grpc-go over xDS (`.ci/install services`)", "SYNOD_TEST_REQUIRE_CLIENTS");
        return None;
    }
    let (mut build, built) = (Command::new(go.join("bin/go")), folder.join("xds-go"));
    build.env("GOPATH", go).envs([("GOPROXY", "off"), ("CGO_ENABLED", "0")]);
    build.current_dir(program("xds-go")).args(["build", "-buildvcs=false", "-o"]).arg(&built);
    assert!(build.status().unwrap().success());
    Some(Command::new(built))
}

/// Builds a Go test program; `None` if the module that it needs is missing. `go run` would leave the program
/// behind when it is killed.
pub fn build_go(module: &str, name: &str) -> Option<PathBuf> {
    let folder = libraries("go");
    folder.join("pkg/mod/cache/download").join(module).join("@v").exists().then(|| {
        let built = target_dir().join("tmp").join(name);
        // Go rewrites the program only if it is outdated, so only for the first test that gets the lock.
        let lock = File::open(program(name)).unwrap();
        lock.lock().unwrap();
        let mut go = Command::new(folder.join("bin/go"));
        go.env("GOPATH", &folder).envs([("GOPROXY", "off"), ("CGO_ENABLED", "0")]);
        go.current_dir(program(name)).args(["build", "-buildvcs=false", "-o"]).arg(&built);
        assert!(go.status().unwrap().success(), "{go:?}");
        built
    })
}

/// Runs a Python test program; `None` if its library is missing.
pub fn python(library: &str, path: &str) -> Option<Command> {
    let python = std::env::var("SYNOD_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let look = format!("import importlib.util as u; assert u.find_spec('{library}')");
    works(&python, &["-c", &look]).then(|| script(&python, path))
}

/// Runs a Node test program; `None` if its library is missing.
pub fn node(library: &str, path: &str) -> Option<Command> {
    let modules = libraries("node").join("node_modules");
    let mut node = script("node", path);
    node.env("NODE_PATH", &modules);
    (modules.join(library).exists() && works("node", &["--version"])).then_some(node)
}

/// Runs a test program with this interpreter.
pub fn script(interpreter: &str, path: &str) -> Command {
    let mut command = Command::new(interpreter);
    command.arg(program(path));
    command
}

/// Whether a program is installed and succeeds with these arguments.
pub fn works(program: &str, arguments: &[&str]) -> bool {
    Command::new(program).args(arguments).output().is_ok_and(|output| output.status.success())
}

/// Reports a missing client as skipped, which fails in CI.
pub fn required<T>(name: &str, found: Option<T>) -> Option<T> {
    if found.is_none() {
        let what = format!("{name} (`.ci/install AREA`)");
        leave_out(&what, "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    found
}

/// As [`required`], for a program in `PATH`.
pub fn is_installed(program: &str) -> bool {
    required(program, works(program, &["--version"]).then_some(())).is_some()
}
