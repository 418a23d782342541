//! What released versions stored and offered: their data folders open and hold what they held, their
//! flags and metrics are there. `released/README.md` says how the files of a version are made.

mod names_e6f3728;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::{Map, Value};
use synod_testkit::process::Process;
use synod_testkit::unpack::unpack;
use synod_testkit::{http, synod};
use tempfile::TempDir;

/// The files of each released version.
fn versions() -> Vec<PathBuf> {
    let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let entries = fs::read_dir(all).unwrap().map(|entry| entry.unwrap().path());
    let versions: Vec<PathBuf> = entries.filter(|path| path.is_dir()).collect();
    assert!(!versions.is_empty());
    versions
}

/// The lines of a list of a version.
fn lines(version: &Path, list: &str) -> Vec<String> {
    let text = fs::read_to_string(version.join(list)).unwrap();
    assert!(!text.is_empty(), "{list}");
    text.lines().map(str::to_owned).collect()
}

/// A node over a released folder, at the address for peers that the folder remembers.
fn start(data: &Path, peer_port: u16) -> Process {
    let name = data.file_name().unwrap().to_str().unwrap();
    let (client, peer) = (client_at(peer_port), format!("127.0.0.1:{peer_port}"));
    let mut command = synod(&["server", "--stop-with-stdin", "--name", name, "--data"]);
    command.arg(data).args(["--listen-client", &client, "--listen-peer", &peer]);
    Process::start(name, &mut command, data.parent().unwrap())
}

fn client_at(peer_port: u16) -> String {
    format!("127.0.0.1:{}", peer_port - 1)
}

/// Asks what the released version was asked, and compares.
fn answers_as_before(version: &Path, answers: &str, endpoints: &str) {
    let text = fs::read_to_string(version.join(answers)).unwrap();
    let questions: Vec<&str> = text.split("$ ").skip(1).collect();
    assert!(questions.len() > 5, "{text}");
    for question in questions {
        let (question, wanted) = question.split_once('\n').unwrap();
        let arguments: Vec<&str> = question.split(' ').collect();
        let mut command = synod(&arguments);
        let output =
            command.args(["--endpoints", endpoints]).stdin(Stdio::null()).output().unwrap();
        let found = String::from_utf8(output.stdout).unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "synod {question}: {stderr}");
        let same = found.lines().count() == wanted.lines().count()
            && found.lines().zip(wanted.lines()).all(|(found, wanted)| says(found, wanted));
        assert!(same, "synod {question} printed\n{found}\nand once\n{wanted}");
    }
}

/// Whether a line is the wanted one. An object may have got fields since.
fn says(found: &str, wanted: &str) -> bool {
    let object = |line| serde_json::from_str::<Map<String, Value>>(line).ok();
    match (object(found), object(wanted)) {
        (Some(found), Some(wanted)) => {
            wanted.iter().all(|(name, value)| found.get(name) == Some(value))
        }
        _ => found == wanted,
    }
}

fn put(endpoints: &str, value: &str) {
    let output = synod(&["put", "since/then", value, "--endpoints", endpoints]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_node_that_a_released_version_stopped_in_order_goes_on_with_all_it_had() {
    for version in versions() {
        let folder = TempDir::new().unwrap();
        unpack(&version.join("one.tar.zst"), folder.path());
        let data = folder.path().join("one/n1");
        let client = client_at(ONE);
        // Twice: what this version writes is stored beside what was there.
        for value in ["once", "twice"] {
            let mut node = start(&data, ONE);
            node.wait_for_output(|output| output.contains(" ready"));
            answers_as_before(&version, "one.answers", &client);
            put(&client, value);
            assert!(node.interrupt().success(), "{}", node.stderr());
        }
        let mut node = start(&data, ONE);
        node.wait_for_output(|output| output.contains(" ready"));
        let (status, text) = http::get(&client, "/metrics").expect("it answers");
        assert_eq!(status, 200);
        for metric in lines(&version, "metrics.txt") {
            assert!(text.contains(&format!("# TYPE {metric} ")), "{metric} is gone: {text}");
        }
    }
}

#[test]
fn a_cluster_of_a_released_version_that_crashed_goes_on_with_all_it_had() {
    for version in versions() {
        let folder = TempDir::new().unwrap();
        unpack(&version.join("three.tar.zst"), folder.path());
        let nodes = THREE.map(|(name, port)| (folder.path().join("three").join(name), port));
        let mut running: Vec<Process> =
            nodes.iter().map(|(data, port)| start(data, *port)).collect();
        for node in &mut running {
            node.wait_for_output(|output| output.contains(" ready"));
        }
        for (_, port) in THREE {
            answers_as_before(&version, "three.answers", &client_at(port));
        }
        put(&client_at(THREE[0].1), "all three");
    }
}

#[test]
fn every_command_and_flag_of_a_released_version_is_there() {
    for version in versions() {
        let mut help = (String::new(), String::new());
        for line in lines(&version, "flags.txt") {
            let (command, flag) = line.rsplit_once(' ').unwrap_or(("", &line));
            if help.0 != command || help.1.is_empty() {
                let words: Vec<&str> = command.split_whitespace().chain(["--help"]).collect();
                let output = synod(&words).output().unwrap();
                assert!(output.status.success(), "synod {command} is gone");
                help = (command.to_owned(), String::from_utf8(output.stdout).unwrap());
            }
            let is_flag = |word: &str| word.trim_end_matches([',', '.']) == flag;
            assert!(help.1.split_whitespace().any(is_flag), "synod {line} is gone: {}", help.1);
        }
    }
}

/// Ports for peers that the folders remember, as `released/make` chose them; clients have the one below.
/// They lie between those of other tests and those that the operating system gives to connections.
const ONE: u16 = 32402;
const THREE: [(&str, u16); 3] = [("n1", 32412), ("n2", 32414), ("n3", 32416)];
