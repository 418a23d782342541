//! `synod up -- COMMAND`: what the command finds, how signals reach it, and what is left afterwards.

use std::collections::BTreeMap;
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};
use synod_testkit::process::Process;
use synod_testkit::pty::OnTerminal;
use synod_testkit::{TIMEOUT, binary, clients, refused, wait_for};
use tempfile::TempDir;

/// A shell script under `synod up`, with a temporary directory of its own.
struct Run {
    temporary: TempDir,
    folder: TempDir,
}

impl Run {
    fn new() -> Run {
        Run { temporary: TempDir::new().unwrap(), folder: TempDir::new().unwrap() }
    }

    /// `wrapper` is a program that runs its arguments.
    fn command(&self, wrapper: &[&str], flags: &[&str], script: &str) -> Command {
        let mut command = Command::new(wrapper[0]);
        command.args(&wrapper[1..]).arg(binary()).arg("up").args(flags);
        command.args(["--", "bash", "-ec", script]).current_dir(self.folder.path());
        command.env("TMPDIR", self.temporary.path()).env("SYNOD", binary());
        command.env("AWS_EC2_METADATA_DISABLED", "true").env("no_proxy", "*");
        command
    }

    fn start(&self, flags: &[&str], script: &str) -> Process {
        let mut command = self.command(&["env", "--default-signal"], flags, script);
        Process::start("up", &mut command, self.folder.path())
    }

    fn is_clean(&self) -> bool {
        std::fs::read_dir(self.temporary.path()).unwrap().next().is_none()
    }
}

fn has(programs: &[&str]) -> bool {
    programs.iter().all(|name| {
        let is_found = clients::works("sh", &["-c", &format!("command -v {name}")]);
        clients::required(name, is_found.then_some(())).is_some()
    })
}

fn send(process: &Process, signal: Signal) {
    kill_process(Pid::from_raw(process.id() as i32).unwrap(), signal).unwrap();
}

/// Prints the client port's address, and runs until `synod up` has gone.
const WAIT: &str = "echo ${SYNOD_ENDPOINTS#http://}; while kill -0 $PPID; do sleep 0.05; done";

fn wait_for_address(process: &mut Process) -> String {
    process.wait_for_output(|output| output.ends_with('\n')).trim().to_owned()
}

#[test]
fn real_clients_of_two_commands_at_once_each_find_their_own_empty_node() {
    let python = clients::python("boto3", "").and(clients::python("consul", ""));
    let python = clients::required("boto3 and py-consul", python);
    let Some(python) = python.filter(|_| has(&["etcdctl", "redis-cli", "kcat", "dig"])) else {
        return;
    };
    let script = r#"
        etcdctl put greeting hello && "$SYNOD" get greeting
        redis-cli -u "$REDIS_URL" incr visits
        echo order | kcat -P -b "$KAFKA_BOOTSTRAP_SERVERS" -t orders
        kcat -C -b "$KAFKA_BROKERS" -t orders -e -q
        "$PYTHON" -c 'import boto3, consul
s3 = boto3.client("s3")
s3.put_object(Bucket="uploads", Key="a", Body=b"object")
print(s3.get_object(Bucket="uploads", Key="a")["Body"].read().decode())
consul.Consul().agent.service.register("web", address="192.0.2.7", port=80)'
        ask() { dig +short @127.0.0.1 -p "${SYNOD_DNS_ADDRESS#*:}" web.service.consul | grep .; }
        until ask; do sleep 0.1; done"#;
    let runs = [(); 2].map(|()| Run::new());
    let processes = runs.each_ref().map(|run| {
        let mut command = run.command(&["env"], &["--s3-buckets", "uploads"], script);
        // Settings for other servers must not reach the clients.
        command.env("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:1").env("ETCDCTL_USER", "a:b");
        Process::start("up", command.env("PYTHON", python.get_program()), run.folder.path())
    });
    for (mut process, run) in processes.into_iter().zip(&runs) {
        assert!(process.wait(2 * TIMEOUT).success());
        let output = process.stdout();
        let words = Vec::from_iter(output.split_whitespace());
        assert!(output.starts_with("OK\n") && words.contains(&"hello"), "{output}");
        assert!(words.ends_with(&["1", "order", "object", "192.0.2.7"]), "{output}");
        assert!(run.is_clean());
    }
}

#[test]
fn with_a_key_the_variables_have_roots_credentials() {
    if !has(&["etcdctl", "redis-cli"]) {
        return;
    }
    let script = r#"etcdctl put a b; "$SYNOD" get a >/dev/null
        redis-cli --no-auth-warning -u "$REDIS_URL" set a b
        redis-cli -p "$REDIS_PORT" get a; echo "$AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY""#;
    let run = Run::new();
    let mut process = run.start(&["--s3-access-key=app", "--s3-secret-key=p@ss/w:rd%1"], script);
    assert!(process.wait(TIMEOUT).success());
    let output = process.stdout();
    assert!(output.starts_with("OK\nOK\nNOAUTH"), "{output}");
    assert!(output.ends_with("app p@ss/w:rd%1\n"), "{output}");
}

#[test]
fn the_login_of_a_team_does_not_reach_the_command() {
    let names =
        ["SYNOD_JOB_TEAM", "KAFKA_SASL_USERNAME", "KAFKA_SASL_PASSWORD", "CONSUL_HTTP_TOKEN"];
    let script = format!("echo ${}", names.join(",$"));
    let with_key = ["--s3-access-key=app", "--s3-secret-key=password"];
    for (flags, expected) in [(&[][..], ",,,\n"), (&with_key, ",root,password,root:password\n")] {
        let run = Run::new();
        let mut command = run.command(&["env"], flags, &script);
        command.envs(names.map(|name| (name, "shop")));
        let mut process = Process::start("up", &mut command, run.folder.path());
        assert!(process.wait(TIMEOUT).success());
        assert_eq!(process.stdout(), expected);
    }
}

#[test]
fn it_ends_with_the_commands_code_and_leaves_nothing() {
    for (end, code) in [("exit 0", 0), ("exit 7", 7), ("kill -KILL $$", 137)] {
        let run = Run::new();
        let mut process = run.start(&[], &format!("env; {end}"));
        assert_eq!(process.wait(TIMEOUT).code(), Some(code));
        let output = process.stdout();
        let variables = BTreeMap::from_iter(output.lines().filter_map(|line| line.split_once('=')));
        assert!(TcpStream::connect(variables["KAFKA_BROKERS"]).is_err());
        assert!(run.is_clean() && !run.folder.path().join("synod-data").exists());
    }
}

#[test]
fn the_command_keeps_its_arguments_its_input_and_the_limit_on_files() {
    let run = Run::new();
    let wrapper = ["bash", "-c", r#"ulimit -Sn 700; echo input | "$@""#, "bash"];
    let mut command = run.command(&wrapper, &[], r#"ulimit -Sn; cat; echo "$0" "$@""#);
    command.args(["--help", "--", "--data"]);
    let mut process = Process::start("up", &mut command, run.folder.path());
    assert!(process.wait(TIMEOUT).success());
    assert_eq!(process.stdout(), "700\ninput\n--help -- --data\n");
}

#[test]
fn what_cannot_run_is_refused() {
    assert!(refused(&["up", "--", "./no-such-program"], 127).contains("no-such-program"));
    refused(&["up", "--", "/dev/null"], 126);
    for flag in ["--nodes=3", "--data=kept", "--auto-tls"] {
        refused(&["up", flag, "--", "true"], 2);
    }
    let (run, taken) = (Run::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let port = taken.local_addr().unwrap().port().to_string();
    let mut process = run.start(&["--redis-port", &port], "echo started");
    assert_eq!((process.wait(TIMEOUT).code(), process.stdout().as_str()), (Some(1), ""));
    assert!(process.stderr().contains(&port) && run.is_clean());

    let kept = run.folder.path().to_str().unwrap();
    assert!(refused(&["server", "--data", kept, "--remove-data-at-exit"], 2).contains("not empty"));
}

#[test]
fn a_signal_reaches_the_command_whose_cleanup_still_has_the_node() {
    for (name, signal) in [("INT", Signal::INT), ("TERM", Signal::TERM), ("HUP", Signal::HUP)] {
        let run = Run::new();
        let script = format!(r#"trap '"$SYNOD" put a b && exit 9' {name}; {WAIT}"#);
        let mut process = run.start(&[], &script);
        wait_for_address(&mut process);
        send(&process, signal);
        assert_eq!(process.wait(TIMEOUT).code(), Some(9), "{name}");
        assert!(run.is_clean());
    }
}

#[test]
fn a_signal_that_is_ignored_stays_ignored() {
    let run = Run::new();
    let mut process =
        Process::start("up", &mut run.command(&["nohup"], &[], WAIT), run.folder.path());
    wait_for_address(&mut process);
    send(&process, Signal::HUP);
    send(&process, Signal::TERM);
    assert_eq!(process.wait(TIMEOUT).code(), Some(128 + 15));
}

#[test]
fn ctrl_c_reaches_the_command_once_and_not_the_node() {
    let script = r#"trap 'count=$((count + 1))' INT; echo waiting
        until [ "$count" ]; do sleep 0.05 || true; done
        "$SYNOD" put a b; echo "interrupts: $count""#;
    let run = Run::new();
    let wrapper = ["setsid", "--ctty", "--wait", "env", "--default-signal"];
    let mut terminal = OnTerminal::start(&mut run.command(&wrapper, &[], script), 80);
    terminal.wait_for("waiting");
    terminal.type_keys("\x03");
    let (shown, status) = terminal.finish();
    assert!(status.success() && shown.contains("interrupts: 1") && run.is_clean(), "{shown}");
}

#[test]
fn the_node_and_its_data_go_when_it_is_killed() {
    let run = Run::new();
    let mut process = run.start(&[], WAIT);
    let address = wait_for_address(&mut process);
    assert!(!run.is_clean() && TcpStream::connect(&address).is_ok());
    process.kill();
    wait_for("the data to be removed", TIMEOUT, || run.is_clean().then_some(()));
    assert!(TcpStream::connect(&address).is_err());
}
