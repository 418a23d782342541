//! Runs the `console` blocks of the README and the tutorial as printed, and compares the output.
//!
//! A line that starts with `$ ` is a command, and the lines below it are its stdout and stderr. In
//! them, `<word>` matches any one word and a line of `...` matches any number of lines. Spacing is
//! ignored, because column widths depend on the values.
//!
//! Each page runs in one shell, in its own network and PID namespaces. The default ports are free
//! there, and no process outlives the shell.

use std::fs;
use std::io::Write;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use synod_testkit::{TIMEOUT, binary, example, leave_out};
use tempfile::TempDir;

#[test]
fn the_readme_session_runs_as_printed() {
    let Some(mut shell) = Shell::start() else { return };
    // In place of `cargo run -- up` in another terminal.
    shell.follow(
        "```console\n$ target/debug/synod up &\n...\nsynod n1 ready: <a> <b> <c>\n...\n```",
    );
    shell.follow(&page("README.md"));
}

#[test]
fn the_tutorial_runs_as_printed() {
    let Some(mut shell) = Shell::start() else { return };
    let link = |from: &Path, to| {
        symlink(from.canonicalize().unwrap(), shell.directory.path().join(to)).unwrap()
    };
    link(example("greeting").parent().unwrap(), "target/debug/examples");
    link(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples"), "examples");
    shell.follow(&page("docs/tutorial.md"));
    shell.check(&Step { command: "jobs -r", output: Vec::new() });
}

#[test]
fn only_marked_parts_of_the_output_may_vary() {
    assert!(matches(&["token <4>", "...", "key < 9"], &["token  17", "a", "b", "key < 9"]));
    assert!(matches(&["...", "OK"], &["OK"]));
    assert!(!matches(&["token <4>"], &["token"]));
    assert!(!matches(&["token <4>"], &["token 4 5"]));
    assert!(!matches(&["key < 9"], &["key = 9"]));
    assert!(!matches(&["OK", "..."], &[]));
    assert!(!matches(&[], &["synod: error"]));
}

fn page(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)).unwrap()
}

/// Bash, in a directory that has the binary where a built checkout has it.
struct Shell {
    child: Child,
    commands_run: usize,
    directory: TempDir,
}

impl Shell {
    /// `None` if this machine does not allow the namespaces.
    fn start() -> Option<Shell> {
        let unshare = |flags: &str, script: &str| {
            let mut command = Command::new("unshare");
            command.args([flags, "--kill-child", "bash", "-c", script]);
            command
        };
        let is_allowed = |flags: &&str| {
            let output = unshare(flags, "ip link set lo up").output();
            output.is_ok_and(|output| output.status.success())
        };
        let Some(flags) = ["-np", "-rnp"].into_iter().find(is_allowed) else {
            leave_out("the documented commands: no network namespace", "SYNOD_TEST_REQUIRE_NET");
            return None;
        };
        let directory = TempDir::new().unwrap();
        let debug = directory.path().join("target/debug");
        fs::create_dir_all(&debug).unwrap();
        symlink(binary().canonicalize().unwrap(), debug.join("synod")).unwrap();

        let mut bash = unshare(flags, "ip link set lo up && exec bash -s");
        bash.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        bash.env("HOME", directory.path()).env("TMPDIR", directory.path());
        // Makes redis-cli format its replies as it does in a terminal.
        bash.env("FAKETTY", "1");
        let child = bash.current_dir(directory.path()).stdin(Stdio::piped()).spawn().unwrap();
        Some(Shell { child, commands_run: 0, directory })
    }

    fn follow(&mut self, markdown: &str) {
        let steps = steps(markdown);
        assert!(!steps.is_empty(), "the page has no console block");
        for step in steps.iter().filter(|step| has_client_for(step.command)) {
            self.check(step);
        }
    }

    /// Runs a command and waits for the documented output.
    fn check(&mut self, step: &Step) {
        let Step { command, output: expected } = step;
        let in_background = command.ends_with('&');
        let is_polled = POLLED.iter().any(|query| command.contains(query));
        let deadline = Instant::now() + TIMEOUT;
        let mut run = self.send(command);
        loop {
            let is_done = self.directory.path().join(format!("{run}.done")).exists();
            let output = fs::read_to_string(self.directory.path().join(format!("{run}.out")));
            let output = output.unwrap_or_default();
            // A node on a busy machine may log a warning at any time.
            let lines: Vec<&str> = output.lines().filter(|line| !line.contains(" WARN ")).collect();
            if is_done && matches(expected, &lines) {
                return;
            }
            let may_change = !is_done || in_background || is_polled;
            assert!(
                may_change && Instant::now() < deadline,
                "$ {command}\n--- documented:\n{}\n--- actual (finished: {is_done}):\n{output}",
                expected.join("\n")
            );
            std::thread::sleep(POLL_INTERVAL);
            if is_done && is_polled {
                run = self.send(command);
            }
        }
    }

    /// Starts a command. It writes to `N.out`, `N.done` appears when it returns, and `N` is returned.
    fn send(&mut self, command: &str) -> usize {
        self.commands_run += 1;
        let run = self.commands_run;
        let script = format!("{{ {command}\n}} </dev/null >~/{run}.out 2>&1; : >~/{run}.done\n");
        self.child.stdin.as_mut().unwrap().write_all(script.as_bytes()).unwrap();
        run
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // The shell exits at the end of its input, and the kernel then kills the rest of its
        // namespace. After a failure it may be stuck in a command.
        if std::thread::panicking() {
            drop(self.child.kill());
        }
        drop(self.child.stdin.take());
        drop(self.child.wait());
    }
}

/// A command and the output that the page shows for it.
struct Step<'a> {
    command: &'a str,
    output: Vec<&'a str>,
}

fn steps(markdown: &str) -> Vec<Step<'_>> {
    let mut steps: Vec<Step> = Vec::new();
    for block in markdown.split("```console\n").skip(1) {
        assert!(block.starts_with("$ "), "a console block starts with a command: {block}");
        for line in block.lines().take_while(|line| *line != "```") {
            match line.strip_prefix("$ ") {
                Some(command) => steps.push(Step { command, output: Vec::new() }),
                None => steps.last_mut().unwrap().output.push(line),
            }
        }
    }
    steps
}

/// False if the command needs a third-party client that is not installed.
fn has_client_for(command: &str) -> bool {
    let mut words = command.split_whitespace();
    let Some(client) = words.find(|word| CLIENTS.contains(word)) else { return true };
    let path = std::env::var_os("PATH").unwrap();
    let is_installed = std::env::split_paths(&path).any(|entry| entry.join(client).is_file());
    if !is_installed {
        leave_out(&format!("`{command}`: {client} is not installed"), "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    is_installed
}

fn matches(expected: &[&str], actual: &[&str]) -> bool {
    match (expected, actual) {
        ([], _) => actual.is_empty(),
        (["...", rest @ ..], _) => (0..=actual.len()).any(|skip| matches(rest, &actual[skip..])),
        ([pattern, patterns @ ..], [line, lines @ ..]) => {
            line_matches(pattern, line) && matches(patterns, lines)
        }
        (_, []) => false,
    }
}

fn line_matches(pattern: &str, line: &str) -> bool {
    let varies = |word: &str| word.starts_with('<') && word.ends_with('>');
    let mut words = line.split_whitespace();
    let mut next_is =
        |expected| words.next().is_some_and(|word| word == expected || varies(expected));
    pattern.split_whitespace().all(&mut next_is) && words.next().is_none()
}

/// Read-only commands whose output takes a moment to settle. A reader types slowly enough; the test
/// repeats them.
const POLLED: [&str; 10] = [
    "X-Canary",
    "sort -u statuses",
    "cluster.log | head -4",
    "grep ready: restarted.log",
    "synod status",
    "synod doctor",
    "synod table show",
    "synod locate",
    "synod rebalance --dry-run",
    "dig ",
];

/// No other command depends on the ones that use these programs.
const CLIENTS: [&str; 4] = ["curl", "etcdctl", "redis-cli", "dig"];

const POLL_INTERVAL: Duration = Duration::from_millis(50);
