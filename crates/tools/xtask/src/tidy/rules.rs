//! Rules for single lines: file headers, width, forbidden words and placeholder comments. Crates below the
//! executor must also be deterministic for the simulator, so they use no clock, thread, socket, file or
//! unseeded randomness. `ALLOWLIST` names each exception and its reason.

use super::source::Source;

/// Every line that breaks a rule, as `path:line: what`.
pub fn violations(files: &[Source]) -> Vec<String> {
    files.iter().flat_map(of_file).collect()
}

fn of_file(file: &Source) -> Vec<String> {
    let mut found = Vec::new();
    if !file.is_test && !file.text.starts_with("//! ") {
        found.push(format!("{}:1: the file must start with a '//!' header", file.path));
    }
    for (number, line) in file.lines() {
        let width = line.chars().count();
        let is_comment = line.trim_start().starts_with("//");
        let limit = match line {
            _ if is_comment => MAX_COMMENT_COLUMNS,
            _ if line.contains('"') => MAX_STRING_COLUMNS,
            _ => MAX_CODE_COLUMNS,
        };
        if width > limit {
            found.push(format!("{}:{number}: {width} columns; the limit is {limit}", file.path));
        }
        if is_comment && is_placeholder(line) {
            let advice = "give a unit, an invariant or a reason, or delete it";
            found.push(format!("{}:{number}: placeholder comment: {advice}", file.path));
        }
        for (word, why) in UNFINISHED {
            if line.contains(word) && !is_allowed(file, word) {
                found.push(format!("{}:{number}: '{word}': {why}", file.path));
            }
        }
    }
    for (number, line) in file.product_lines() {
        if line.trim_start().starts_with("//") {
            continue;
        }
        for (word, why) in NOT_IN_PRODUCT {
            if line.contains(word) && !is_allowed(file, word) {
                found.push(format!("{}:{number}: '{word}': {why}", file.path));
            }
        }
    }
    if is_below_executor(&file.path) {
        found.extend(nondeterminism(file));
    }
    found
}

fn is_placeholder(comment: &str) -> bool {
    comment.trim() == "/// Which." || comment.to_lowercase().contains("see the module's text")
}

/// Code; rustfmt breaks what it can.
const MAX_CODE_COLUMNS: usize = 100;

/// rustfmt does not wrap comments.
const MAX_COMMENT_COLUMNS: usize = 110;

/// A string that rustfmt does not break.
const MAX_STRING_COLUMNS: usize = 120;

/// Marks of unfinished work, in comments and tests too.
const UNFINISHED: [(&str, &str); 5] = [
    ("TODO", "do it, or file an issue"),
    ("FIXME", "fix it, or file an issue"),
    ("todo!", "do it"),
    ("unimplemented!", "implement it, or leave it out"),
    ("#[ignore", "run the test, or delete it"),
];

const NOT_IN_PRODUCT: [(&str, &str); 3] = [
    ("debug_assert", "use assert, or turn debug assertions on in Cargo.toml and extend ALLOWLIST"),
    (".unwrap()", "say why it cannot fail with expect, or return the error"),
    ("thread::sleep", "wait for the event itself"),
];

/// The directories whose code may do IO. The simulator is not among them: its IO is virtual.
const EXECUTOR: [&str; 4] = ["7-server/", "synod/", "tools/synod-bench/", "tools/xtask/"];

fn is_below_executor(path: &str) -> bool {
    path.strip_prefix("crates/").is_some_and(|path| {
        !EXECUTOR.iter().any(|directory| path.starts_with(directory))
            && path.split('/').nth(2) == Some("src")
    })
}

/// Uses of clocks, threads, sockets, files and randomness that bypass the executor.
fn nondeterminism(file: &Source) -> Vec<String> {
    let mut found = Vec::new();
    let mut import = None;
    for (number, line) in file.product_lines() {
        let code = line.trim();
        if code.starts_with("//") {
            continue;
        }
        // An import of several lines counts as one.
        if code.starts_with("use std::") || code.starts_with("pub use std::") {
            import = Some(String::new());
        }
        let words = match &mut import {
            Some(import) => {
                import.push_str(code);
                if !code.ends_with(';') {
                    continue;
                }
                std::mem::take(import)
            }
            None => code.to_owned(),
        };
        let is_import = import.take().is_some();
        for (name, paths, imported) in NONDETERMINISM_SOURCES {
            let touches = paths.iter().any(|path| has_path(&words, path))
                || is_import && imported.iter().any(|word| has_word(&words, word));
            if touches && !is_allowed(file, name) {
                let what = "only synod-server and the crates above it may use this; see ALLOWLIST";
                found.push(format!("{}:{number}: {name}: {what}", file.path));
            }
        }
    }
    found
}

/// Each source's name in `ALLOWLIST`, the paths that use it, and the words that do so in a `use std::`.
const NONDETERMINISM_SOURCES: [(&str, &[&str], &[&str]); 5] = [
    (
        "clock",
        &[
            "std::time::Instant",
            "std::time::SystemTime",
            "tokio::time",
            "Instant::now",
            "SystemTime::now",
        ],
        &["Instant", "SystemTime"],
    ),
    ("threads", &["std::thread", "spawn_blocking"], &["thread"]),
    ("sockets", &["std::net", "tokio::net", "tonic::transport"], &["net"]),
    ("files", &["std::fs"], &["fs"]),
    (
        "randomness",
        &[
            "rand::rng",
            "rand::random",
            "getrandom::",
            "Rng::new()",
            "fastrand::u64(",
            "fastrand::u32(",
            "fastrand::usize(",
            "fastrand::bool(",
            "RandomState::new",
        ],
        &["RandomState"],
    ),
];

/// Path, what it may use, and the reason. A directory's path ends with a slash.
const ALLOWLIST: &[(&str, &[&str], &str)] = &[
    ("synod-consensus/src/", &["debug_assert"], "Cargo.toml turns them on"),
    ("synod-topic-coordinator/src/", &["debug_assert"], "Cargo.toml turns them on"),
    ("synod-bench/src/", &["debug_assert"], "Cargo.toml turns them on"),
    ("synod-base/src/disk/bulk_file.rs", &["files"], "files of jobs and backups"),
    ("synod-base/src/disk/descriptor_wait.rs", &["threads", "thread::sleep"], "there is no event"),
    ("synod-base/src/disk/real.rs", &["files"], "the real disk"),
    ("synod-base/src/thread_times.rs", &["files"], "reads /proc, for metrics only"),
    ("synod-storage/src/engine/fjall.rs", &["files", "threads"], "fjall owns its files"),
    ("synod-client/src/cluster_clock.rs", &["clock"], "continues the time between turns"),
    ("synod-storage/src/engine/fjall/", &["clock", "files", "threads"], "and its background work"),
    ("synod-client/src/conformance/", &["clock"], "a suite for tests; bounds their waits"),
    ("synod-client/src/ids/", &["clock"], "ids tell the time"),
    ("synod-client/src/ids/address.rs", &["files", "sockets"], "which address is one's own"),
    ("synod-client/src/mirror.rs", &["clock"], "pauses between tries"),
    ("synod-lua/src/watchdog.rs", &["clock"], "ends a script that the meter misjudges"),
    ("synod-rpc/src/", &["clock", "randomness"], "a client of other processes; no node sees it"),
    ("synod-registry/src/", &["clock"], "when to renew, to probe and to look again"),
    ("synod-routing/src/rate_limit/limiter.rs", &["clock"], "when its lease ends; no node sees it"),
    ("synod-sql-store/src/", &["clock"], "timeouts and pauses between tries; no node sees it"),
    ("synod-client/src/once.rs", &["clock"], "how long its lease surely lives"),
    ("synod-client/src/queue.rs", &["clock"], "pauses between tries"),
    ("synod-client/src/select.rs", &["clock"], "a time is one of the choices"),
    ("synod-client/src/remote/", &["clock", "sockets"], "a client of another process"),
    ("synod-client/src/remote/retry.rs", &["randomness"], "seeds the jitter; no node sees it"),
    ("synod-client/src/single_node.rs", &["clock"], "polls the leadership"),
    ("synod-client/src/session.rs", &["clock"], "when to renew; no node sees it"),
    ("synod-jobs/src/local/", &["files", "threads"], "the runner inside one process"),
    ("synod-jobs/src/local/mod.rs", &["randomness"], "a seed that a hostile input does not know"),
    ("synod-jobs/src/commit.rs", &["randomness"], "names that no two coordinators share"),
    ("synod-jobs/src/local/history.rs", &["clock"], "when tasks ran, for people to look at"),
    (
        "synod-jobs/src/builtin/join/left_lines.rs",
        &["files"],
        "keeps in the attempt's folder what does not fit the memory",
    ),
    ("synod-jobs/src/pass_folder.rs", &["files"], "the folder of intermediate outputs"),
    ("synod-jobs/src/stores.rs", &["files"], "reads what one pass wrote for the next"),
    ("synod-jobs/src/builtin/kmeans/centres.rs", &["files"], "a side file of a task"),
    ("synod-jobs/src/cluster/", &["files"], "the runner on a node's worker thread"),
    ("synod-jobs/src/commit.rs", &["files"], "renames outputs; workers only"),
    ("synod-jobs/src/csv/splits.rs", &["threads"], "overlaps many small reads of inputs"),
    ("synod-jobs/src/input/", &["files"], "reads users' files; workers only"),
    ("synod-jobs/src/quarantine.rs", &["files"], "keeps what a task left out"),
    ("synod-jobs/src/reader.rs", &["files"], "reads users' files; workers only"),
    ("synod-jobs/src/run/", &["files"], "spills to local disk; workers only"),
    ("synod-jobs/src/side_files.rs", &["files"], "lists what a task has left; workers only"),
    ("synod-jobs/src/sink.rs", &["files"], "writes part files; workers only"),
    ("synod-jobs/src/task.rs", &["files"], "the folders of an attempt; workers only"),
    (
        "synod-jobs/src/streaming/child/",
        &["files", "clock"],
        "programs of tasks: their folders, pipes and timeouts; workers only",
    ),
    (
        "synod-jobs/src/streaming/child/short_path.rs",
        &["randomness"],
        "a name that no job can guess",
    ),
    ("synod-jobs/src/streaming/files.rs", &["files"], "the files that come with a job"),
    ("synod-jobs/src/streaming/report.rs", &["clock"], "how much stderr there is a second"),
    ("synod-jobs/src/streaming/stage.rs", &["clock"], "hands the time to report.rs"),
    ("synod-jobs/src/wasm/compilers.rs", &["threads"], "compiles users' modules"),
    ("synod-jobs/src/wasm/module.rs", &["files"], "reads users' modules; workers only"),
    ("synod-jobs/src/wasm/ticker.rs", &["threads"], "ends modules that take too long"),
    ("synod-sim/src/run/programs/", &["clock"], "tokio's paused clock"),
    ("synod-sim/src/run/tables/", &["clock"], "as above"),
    ("synod-sim/src/sites/", &["clock"], "as above"),
    ("synod-sim/src/cluster.rs", &["clock"], "as above"),
    ("synod-sim/src/scale/load.rs", &["clock"], "as above"),
    ("synod-sim/src/tuning/cluster.rs", &["clock"], "as above"),
    ("synod-sim/src/cli.rs", &["threads"], "many simulations at a time, each on one thread"),
    (
        "xtask/src/tidy/rules.rs",
        &["TODO", "FIXME", "todo!", "unimplemented!", "#[ignore"],
        "the rules name what they look for",
    ),
    ("synod-tables/src/router/", &["clock"], "pauses between tries, and deadlines"),
    ("synod-tables/src/reconciler/mod.rs", &["clock"], "when to look again"),
    ("synod-tables/src/reconciler/pace.rs", &["clock"], "the pause between idle rounds"),
    ("synod-tables/src/reconciler/repairs.rs", &["clock"], "pauses between attempts"),
    ("synod-tables/src/reconciler/scrub.rs", &["clock"], "limits the rate of a comparison"),
    ("synod-tables/src/client.rs", &["clock"], "as above"),
    ("synod-tables/src/function.rs", &["clock"], "pauses between runs, and their deadline"),
    ("synod-tables/src/reconciler/preferred_leaders.rs", &["clock"], "the deadline of a call"),
    ("synod-tables/src/reconciler/purges.rs", &["clock"], "the deadline of a call"),
    ("synod-recovery/src/", &["clock"], "when to take a cut, and the deadlines of calls"),
    ("synod-redis/src/", &["clock"], "timeouts of clients, and pauses between tries"),
    ("synod-kafka/src/", &["clock"], "timeouts of clients, and periodic maintenance"),
    ("synod-feeds/src/", &["clock"], "pauses between rounds, and the lag"),
    ("synod-files/src/", &["clock"], "renewals, and pauses between retries"),
    ("synod-file-service/src/collector.rs", &["clock"], "pauses between rounds"),
    ("synod-file-service/src/expiry.rs", &["clock"], "pauses, and the time between steps"),
    ("synod-file-service/src/objects.rs", &["clock"], "a timeout, and pauses between retries"),
    ("synod-file-service/src/uptime.rs", &["clock"], "the monotonic time by which files age"),
    ("synod-topics/src/", &["clock"], "deadlines, and pauses between retries"),
    ("synod-tasks/src/", &["clock"], "when tasks are due, and when to look again"),
    ("src/allocator.rs", &["thread::sleep"], "no event marks that the process is idle"),
    ("src/cli/child.rs", &["thread::sleep"], "no event marks the end of a process group"),
    ("src/cli/command_guard.rs", &["thread::sleep"], "no event marks the end of a process group"),
    ("src/cli/backup/standby.rs", &["thread::sleep"], "polls the backup location"),
    ("synod-server/src/backup/replay/standby.rs", &["thread::sleep"], "waits for another process"),
    ("src/cli/moving/", &["thread::sleep"], "polls other servers, and pauses between retries"),
    ("synod-bench/src/redis/moving.rs", &["thread::sleep"], "polls other processes"),
    ("synod-bench/src/files/", &["thread::sleep"], "times a kill, and waits for other processes"),
    ("synod-bench/src/one_client/", &["thread::sleep"], "waits for servers, and counts idle work"),
    ("synod-bench/src/report/minio.rs", &["thread::sleep"], "waits for a server"),
    ("synod-bench/src/slow_node/", &["thread::sleep"], "paces clients, and polls the nodes"),
    ("xtask/src/tidy/rules.rs", &[".unwrap()", "thread::sleep", "debug_assert"], "it names them"),
];

fn is_allowed(file: &Source, what: &str) -> bool {
    // The list's paths start with the crate, without `crates/LAYER/`.
    let Some(own) = file.path.splitn(3, '/').nth(2) else { return false };
    ALLOWLIST.iter().any(|(path, whats, _)| {
        let covers = own == *path || path.ends_with('/') && own.starts_with(path);
        covers && whats.contains(&what)
    })
}

/// Whether the text has the path, not as the tail of a longer name.
fn has_path(text: &str, path: &str) -> bool {
    text.match_indices(path).any(|(at, _)| !ends_in_word(&text[..at]))
}

fn has_word(text: &str, word: &str) -> bool {
    let whole = |(at, _)| {
        let rest: &str = &text[at + word.len()..];
        !ends_in_word(&text[..at]) && !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_')
    };
    text.match_indices(word).any(whole)
}

fn ends_in_word(text: &str) -> bool {
    text.ends_with(|c: char| c.is_alphanumeric() || c == '_')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(path: &str, text: &str) -> Vec<String> {
        violations(&[Source { path: path.into(), text: text.into(), is_test: false }])
    }

    #[track_caller]
    fn assert_violation(path: &str, code: &str, part: &str) {
        let found = check(path, &format!("//! Header.\n{code}\n"));
        assert!(found.len() == 1 && found[0].contains(part), "{found:?}");
    }

    #[track_caller]
    fn assert_accepted(path: &str, code: &str) {
        assert_eq!(check(path, &format!("//! Header.\n{code}\n")), [""; 0]);
    }

    const NODE: &str = "crates/4-node/synod-node/src/a.rs";
    const SERVER: &str = "crates/7-server/synod-server/src/a.rs";

    #[test]
    fn a_file_without_a_header_is_refused() {
        assert!(check(SERVER, "use x;\n")[0].contains("header"));
    }

    #[test]
    fn a_line_too_wide_is_refused() {
        assert_violation(SERVER, &format!("let a = {};", "x".repeat(100)), "columns");
        assert_violation(SERVER, &format!("// {}", "x".repeat(120)), "columns");
        assert_accepted(SERVER, &format!("// {}", "x".repeat(97)));
    }

    #[test]
    fn unfinished_work_is_refused() {
        assert_violation(SERVER, "// TODO later", "TODO");
        assert_violation(SERVER, "// FIXME later", "FIXME");
        assert_violation(SERVER, "    todo!()", "todo!");
        assert_violation(SERVER, "    unimplemented!()", "unimplemented!");
        assert_violation(SERVER, "#[ignore = \"slow\"]", "#[ignore");
    }

    #[test]
    fn placeholder_comments_are_refused() {
        assert_violation(SERVER, "    /// Which.", "placeholder");
        assert_violation(SERVER, "/// A queue. See the module's text.", "placeholder");
        assert_accepted(SERVER, "/// Which replica applied the entry first.");
    }

    #[test]
    fn unwrap_and_sleep_are_for_tests() {
        assert_violation(SERVER, "    a.unwrap();", "unwrap");
        assert_violation(SERVER, "    std::thread::sleep(a);", "sleep");
        assert_accepted(SERVER, "    a.unwrap_or(b);");
        assert_accepted(SERVER, "#[cfg(test)]\nmod tests {\n    a.unwrap();\n}");
    }

    #[test]
    fn only_the_executor_may_be_nondeterministic() {
        assert_violation(NODE, "use std::time::Instant;", "clock");
        assert_violation(NODE, "use std::{fmt, time::{Duration, SystemTime}};", "clock");
        assert_violation(NODE, "use std::{\n    fmt,\n    thread,\n};", "threads");
        assert_violation(NODE, "    let a = std::net::TcpStream::connect(b);", "sockets");
        assert_violation(NODE, "use tokio::net::TcpStream;", "sockets");
        assert_violation(NODE, "    tokio::time::sleep(a).await;", "clock");
        assert_violation(
            "crates/5-services/synod-client/src/kv.rs",
            "use tonic::transport::Channel;",
            "sockets",
        );
        assert_accepted(
            "crates/5-services/synod-client/src/remote/mod.rs",
            "use tonic::transport::Channel;",
        );
        assert_violation(NODE, "use std::fs::File;", "files");
        assert_violation(NODE, "    let a = rand::random();", "randomness");
        assert_violation(NODE, "    let a = fastrand::Rng::new();", "randomness");
        assert_accepted(NODE, "use std::time::Duration;\nuse synod_base::Instant;");
        assert_accepted(NODE, "    let a = fastrand::Rng::with_seed(1);");
        assert_accepted(NODE, "// std::fs is not for us");
        assert_accepted(SERVER, "use std::fs::File;");
        assert_accepted("crates/1-base/synod-base/src/disk/real.rs", "use std::fs::File;");
    }
}
