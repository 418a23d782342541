//! Runs the `console` blocks of a Markdown page as printed, and compares the output.
//!
//! A line that starts with `$ ` is a command, and the lines below it are its stdout and stderr. In
//! them, `<word>` matches any one word or part of a word, and a line of `...` matches any number of lines.
//! Spacing is ignored, because column widths depend on the values. A command continues after a backslash,
//! and from `<<EOF` or `<<'EOF'` to `EOF`.
//!
//! `<!-- file: NAME -->` writes the block on the next line to that file. `<!-- retry: TEXT -->` repeats the
//! page's commands that contain the text until their output matches.
//!
//! `Shell::start` gives a shell its own PID namespace, so no process outlives it.

use std::fs;
use std::io::Write;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::{TIMEOUT, binary, configuration, leave_out};

/// The text of a file, by its path in the repository.
pub fn page(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path)).unwrap()
}

/// The network that a shell's commands use.
#[derive(Clone, Copy, Debug)]
pub enum Network {
    /// A new namespace, in which the default ports are free.
    Private,
    /// The test's own, so that commands reach the servers that it started.
    Shared,
}

/// Bash, in a directory that has the binary where a built checkout has it.
#[derive(Debug)]
pub struct Shell {
    /// How long a command may take to print the documented output.
    pub timeout: Duration,
    /// The pause before a polled command is repeated.
    pub retry_delay: Duration,
    polled: &'static [&'static str],
    child: Child,
    commands_run: usize,
    directory: TempDir,
}

impl Shell {
    /// `None` if this machine does not allow the namespaces. A command that contains one of `polled` is
    /// repeated until its output matches.
    pub fn start(network: Network, polled: &'static [&'static str]) -> Option<Shell> {
        let (choices, setup) = match network {
            Network::Private => (["-np", "-rnp"], "ip link set lo up"),
            Network::Shared => (["-p", "-rp"], "true"),
        };
        let unshare = |flags: &str, script: &str| {
            let mut command = Command::new("unshare");
            command.args([flags, "--kill-child", "bash", "-c", script]);
            command
        };
        let is_allowed = |flags: &&str| {
            let output = unshare(flags, setup).output();
            output.is_ok_and(|output| output.status.success())
        };
        let Some(flags) = choices.into_iter().find(is_allowed) else {
            leave_out("the documented commands: no namespaces", "SYNOD_TEST_REQUIRE_NET");
            return None;
        };
        Some(Shell::spawn(unshare(flags, &format!("{setup} && exec bash -s")), polled))
    }

    /// A shell that works on any machine. Its commands must leave no process in the background.
    pub fn without_namespaces(polled: &'static [&'static str]) -> Shell {
        Shell::spawn(Command::new("bash"), polled)
    }

    fn spawn(mut bash: Command, polled: &'static [&'static str]) -> Shell {
        let directory = TempDir::new().unwrap();
        let debug = directory.path().join("target/debug");
        fs::create_dir_all(&debug).unwrap();
        symlink(binary().canonicalize().unwrap(), debug.join("synod")).unwrap();

        bash.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        bash.envs(configuration::variables());
        bash.env("HOME", directory.path()).env("TMPDIR", directory.path());
        // Makes redis-cli format its replies as it does in a terminal.
        bash.env("FAKETTY", "1");
        let child = bash.current_dir(directory.path()).stdin(Stdio::piped()).spawn().unwrap();
        Shell {
            timeout: TIMEOUT,
            retry_delay: Duration::ZERO,
            polled,
            child,
            commands_run: 0,
            directory,
        }
    }

    /// Its home, and its first working directory.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Runs a command that must print nothing.
    pub fn run(&mut self, command: &str) {
        self.check(&Step { command: command.to_owned(), output: Vec::new() }, &[]);
    }

    /// Runs the commands of all `console` blocks.
    pub fn follow(&mut self, markdown: &str) {
        self.follow_if(markdown, has_client_for);
    }

    /// Like `follow`, but a missing client is a failure.
    pub fn follow_all(&mut self, markdown: &str) {
        self.follow_if(markdown, |_| true);
    }

    /// Runs those that need no third-party client.
    pub fn follow_without_clients(&mut self, markdown: &str) {
        self.follow_if(markdown, |command| client_of(command).is_none());
    }

    fn follow_if(&mut self, markdown: &str, is_wanted: fn(&str) -> bool) {
        let steps = steps(markdown);
        assert!(!steps.is_empty(), "the page has no console block");
        let retried: Vec<&str> =
            markdown.lines().filter_map(|line| directive(line, "retry")).collect();
        for step in steps.iter().filter(|step| is_wanted(&step.command)) {
            self.check(step, &retried);
        }
    }

    /// Runs a command and waits for the documented output.
    fn check(&mut self, step: &Step, retried: &[&str]) {
        let Step { command, output: expected } = step;
        let in_background = command.ends_with('&');
        let is_listed = |queries: &[&str]| queries.iter().any(|query| command.contains(query));
        let is_polled = is_listed(self.polled) || is_listed(retried);
        let deadline = Instant::now() + self.timeout;
        let mut run = self.send(command);
        loop {
            let is_done = self.directory.path().join(format!("{run}.done")).exists();
            let output = fs::read_to_string(self.directory.path().join(format!("{run}.out")));
            let output = output.unwrap_or_default();
            // A node on a busy machine may log a warning at any time, and any node an audit event.
            let is_log = |line: &str| line.contains(" WARN ") || line.contains(" INFO audit: ");
            let lines: Vec<&str> = output.lines().filter(|line| !is_log(line)).collect();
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
                std::thread::sleep(self.retry_delay);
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
    command: String,
    output: Vec<&'a str>,
}

fn steps(markdown: &str) -> Vec<Step<'_>> {
    let (mut steps, mut lines) = (Vec::new(), markdown.lines());
    while let Some(line) = lines.next() {
        let block = lines.by_ref();
        if let Some(name) = directive(line, "file") {
            let text: Vec<&str> = block.skip(1).take_while(|line| *line != "```").collect();
            let command = format!("cat >{name} <<'END_OF_FILE'\n{}\nEND_OF_FILE", text.join("\n"));
            steps.push(Step { command, output: Vec::new() });
        } else if line.ends_with("```console") {
            steps.extend(session(block.take_while(|line| *line != "```")));
        }
    }
    steps
}

/// The steps of one `console` block.
fn session<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<Step<'a>> {
    let mut steps: Vec<Step> = Vec::new();
    for line in lines {
        if let Some(step) = steps.last_mut().filter(|step| is_incomplete(&step.command)) {
            step.command.extend(["\n", line]);
            continue;
        }
        match line.strip_prefix("$ ").map(str::to_owned) {
            Some(command) => steps.push(Step { command, output: Vec::new() }),
            None => steps.last_mut().expect("a block starts with a command").output.push(line),
        }
    }
    steps
}

/// The value in `<!-- NAME: VALUE -->`.
fn directive<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.strip_prefix("<!-- ")?.strip_prefix(name)?.strip_prefix(": ")?.strip_suffix(" -->")
}

fn is_incomplete(command: &str) -> bool {
    let has_input = command.contains("<<EOF") || command.contains("<<'EOF'");
    command.ends_with('\\') || (has_input && !command.ends_with("\nEOF"))
}

/// False if the command needs a third-party client that is not installed.
fn has_client_for(command: &str) -> bool {
    let Some(client) = client_of(command) else { return true };
    let path = std::env::var_os("PATH").unwrap();
    let is_installed = std::env::split_paths(&path).any(|entry| entry.join(client).is_file());
    if !is_installed {
        leave_out(&format!("`{command}`: {client} is not installed"), "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    is_installed
}

fn client_of(command: &str) -> Option<&str> {
    command.split_whitespace().find(|word| CLIENTS.contains(word))
}

/// Whether the lines of an output are the documented ones.
pub fn matches(expected: &[&str], actual: &[&str]) -> bool {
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
    let mut words = line.split_whitespace();
    let next_is = |expected| words.next().is_some_and(|word| word_matches(expected, word));
    pattern.split_whitespace().all(next_is) && words.next().is_none()
}

/// Each `<...>` in the pattern stands for at least one character.
fn word_matches(pattern: &str, word: &str) -> bool {
    let parts =
        pattern.split_once('<').and_then(|(start, rest)| Some((start, rest.split_once('>')?.1)));
    let Some((start, end)) = parts else { return pattern == word };
    let Some(rest) = word.strip_prefix(start) else { return false };
    (1..=rest.len()).filter_map(|skip| rest.get(skip..)).any(|rest| word_matches(end, rest))
}

/// No other command depends on the ones that use these programs.
const CLIENTS: [&str; 4] = ["curl", "etcdctl", "redis-cli", "dig"];

const POLL_INTERVAL: Duration = Duration::from_millis(50);
