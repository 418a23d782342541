//! Celery, BullMQ and RQ, each twice at once, on their defaults. Only `REDIS_URL` tells the copies apart.
//!
//! A program sends jobs in rounds, and checks that its own team's worker ran each. It prints `round` after
//! each, and once the file that it is given exists, it compares the counts and prints `all held`.

use std::process::Command;

use synod_testkit::TIMEOUT;
use synod_testkit::clients::{node, program, python, required};
use synod_testkit::process::Process;
use synod_testkit::redis::talk;

use super::{EVICTION, Teams, fill, start_endless_script};

#[test]
fn celery_runs_for_two_teams_at_once() {
    run_twice("Celery", |_| {
        let sender = python("celery", "python/teams/celery_app.py")?;
        Some((Some(module(&sender, &["celery", "-A", "celery_app", "worker"])), sender))
    });
}

#[test]
fn rq_runs_for_two_teams_at_once() {
    run_twice("RQ", |url| {
        let sender = python("rq", "python/teams/rq_app.py")?;
        Some((Some(module(&sender, &["rq.cli", "worker", "--url", url])), sender))
    });
}

#[test]
fn bullmq_runs_for_two_teams_at_once() {
    run_twice("BullMQ", |_| Some((None, node("bullmq", "node/bullmq_team.js")?)));
}

/// `python -m`, in the programs' directory.
fn module(python: &Command, words: &[&str]) -> Command {
    let mut command = Command::new(python.get_program());
    command.args(["-B", "-m"]).args(words).current_dir(program("python/teams"));
    command
}

/// `commands` returns the worker, if it is a process of its own, and the sender. A third team misbehaves
/// meanwhile.
fn run_twice(name: &str, commands: impl Fn(&str) -> Option<(Option<Command>, Command)>) {
    let teams = Teams::start(1);
    let (folder, mut workers, mut senders) = (teams.nodes.folder(), Vec::new(), Vec::new());
    let stop_file = folder.join("stop");
    for team in ["shop", "blog"] {
        let url = teams.url(team, 0);
        let Some((worker, mut sender)) = required(name, commands(&url)) else { return };
        let start =
            |command: &mut Command| Process::start(team, command.env("REDIS_URL", &url), folder);
        workers.extend(worker.map(|mut worker| start(&mut worker)));
        senders.push(start(sender.arg(&stop_file)));
    }
    wait_for_rounds(&mut senders);

    teams.create("noisy", &[]);
    let [mut noisy, mut observer] = [0, 0].map(|node| teams.client("noisy", node));
    talk(&mut noisy, &format!("FLUSHALL -> OK\nSCRIPT FLUSH -> OK\n{EVICTION}"));
    fill(&mut noisy);
    start_endless_script(&mut noisy, &mut observer);
    wait_for_rounds(&mut senders);
    talk(&mut observer, "GET page:19 -> BUSY\nSCRIPT KILL -> OK");

    std::fs::write(&stop_file, "").unwrap();
    for sender in &mut senders {
        sender.wait_for_output(|output| output.contains("all held"));
        assert!(sender.wait(TIMEOUT).success(), "{sender:?}");
    }
    talk(&mut teams.client("root", 0), "DBSIZE -> 0");
}

fn wait_for_rounds(senders: &mut [Process]) {
    let rounds = |output: &str| output.matches("round ").count();
    for sender in senders {
        let before = rounds(&sender.stdout());
        sender.wait_for_output(|output| rounds(output) >= before + 3);
    }
}
