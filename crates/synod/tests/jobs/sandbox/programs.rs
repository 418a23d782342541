//! Real programs, unadapted and with their defaults.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use synod_testkit::{binary, clients, fixture};

use super::node::{Machine, SecureNode};

fn on_every_machine(check: impl Fn(&SecureNode)) {
    for machine in [Machine::WithNamespaces, Machine::Unprivileged, Machine::WithoutNamespaces] {
        println!("{machine:?}");
        if let Some(node) = SecureNode::start(machine) {
            check(&node);
        }
    }
}

/// The Python of the tests' clients, if it has this package.
fn python_with(package: &str) -> Option<String> {
    let python = std::env::var("SYNOD_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let has_package = clients::works(&python, &["-c", &format!("import {package}")]);
    clients::required(package, has_package.then_some(python))
}

#[test]
fn mrjob_counts_words() {
    let Some(python) = python_with("mrjob.hadoop") else { return };
    on_every_machine(|node| {
        symlink(binary(), node.shared("hadoop")).unwrap();
        fs::write(node.shared("streaming.jar"), "").unwrap();
        fs::write(node.shared("words"), "lamp desk\nlamp\n").unwrap();
        // The node's account writes the output below directories that the client creates.
        let mut job = Command::new("sh");
        job.args(["-c", "umask 0; exec \"$@\"", "sh", &python]);
        job.arg(fixture("mrjob_scripts/word_frequency.py")).args(["-r", "hadoop", "words"]);
        // The tasks need a Python that mrjob supports without further packages.
        job.args(["--python-bin", "/usr/bin/python3"]);
        job.arg("--hadoop-bin").arg(node.shared("hadoop"));
        job.args(["--hadoop-streaming-jar", "streaming.jar"]);
        job.arg(format!("--hadoop-args=--endpoints {}", node.endpoint()));
        job.env("SYNOD_HDFS_ROOT", node.shared("")).env("PYTHONDONTWRITEBYTECODE", "1");
        let counts = node.succeed(&mut job);
        let mut counts = Vec::from_iter(counts.lines());
        counts.sort_unstable();
        assert_eq!(counts, ["\"desk\"\t1", "\"lamp\"\t2"]);
        assert!(node.synod(&["jobs", "list"]).contains("streamjob"), "it did not run on the node");
    });
}

#[test]
fn git_commits_and_clones() {
    const SCRIPT: &str = "git config --global user.name Ann
        git config --global user.email ann@example.org
        git init -q first; cat > first/file
        git -C first add file; git -C first commit -qm Add
        git clone -q first \"$TMPDIR/second\"; cat \"$TMPDIR/second/file\"";
    if clients::is_installed("git") {
        on_every_machine(|node| assert_eq!(node.map(SCRIPT, &[]), "lamp\n"));
    }
}

#[test]
fn java_uses_a_temporary_file_and_a_child_process() {
    const SOURCE: &str = r#"import java.nio.file.*;
        public class Mapper {
            public static void main(String[] arguments) throws Exception {
                Path file = Files.createTempFile("mapper", null);
                Files.write(file, System.in.readAllBytes());
                new ProcessBuilder("cat", file.toString()).inheritIO().start().waitFor();
                Files.delete(file);
                System.out.println(ProcessHandle.current().info().command().isPresent());
            }
        }"#;
    if clients::is_installed("javac") {
        on_every_machine(|node| {
            fs::write(node.shared("Mapper.java"), SOURCE).unwrap();
            assert_eq!(node.map("java Mapper.java", &["-files", "Mapper.java"]), "lamp\ntrue\n");
        });
    }
}

#[test]
fn node_reads_its_memory_usage() {
    if clients::is_installed("node") {
        let script = "node -p 'process.memoryUsage().rss > 0'";
        on_every_machine(|node| assert_eq!(node.map(script, &[]), "true\n"));
    }
}

#[test]
fn a_packed_python_environment_runs_a_pool_and_a_manager() {
    const PACK: &str = "/usr/bin/python3 -m venv --without-pip env
        echo 'def shout(line): return line.upper()' > $(echo env/lib/*/site-packages)/packed.py
        \"$0\" -m venv_pack -q -p env -o env.tar.gz; rm -r env";
    const MAPPER: &str = "import multiprocessing, shutil, sys, venv, packed
if __name__ == '__main__':
    shutil.copy2(packed.__file__, 'copy.py')
    venv.create('another')
    with multiprocessing.Manager() as manager, multiprocessing.Pool(2) as pool:
        print(*manager.list(pool.map(packed.shout, sys.stdin)), end='')
";
    let Some(python) = python_with("venv_pack") else { return };
    on_every_machine(|node| {
        node.succeed(Command::new("sh").args(["-ec", PACK, &python]));
        fs::write(node.shared("map.py"), MAPPER).unwrap();
        let options = ["-archives", "env.tar.gz#env", "-files", "map.py"];
        assert_eq!(node.map("env/bin/python map.py", &options), "LAMP\n");
    });
}
