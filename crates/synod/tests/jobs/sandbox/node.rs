//! A secure node that runs commands. Its data directory is a relative path, and too long for sockets.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{binary, clients, leave_out};
use tempfile::TempDir;

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Machine {
    /// All of the node's files are below `/tmp`, which the sandbox replaces.
    WithNamespaces,
    /// As the former, but the node runs from a binary below `/tmp` and without root's privileges.
    Unprivileged,
    /// The node may not create namespaces. Its files are outside `/tmp`, which commands share.
    WithoutNamespaces,
}

pub struct SecureNode {
    _process: Process,
    ports: Ports,
    folder: TempDir,
}

impl SecureNode {
    /// `None` if the test is to be left out.
    pub fn start(machine: Machine) -> Option<SecureNode> {
        let has_namespaces = machine != Machine::WithoutNamespaces;
        if has_namespaces && !clients::works("unshare", &["-Urpf", "--mount-proc", "true"]) {
            leave_out("the sandbox with namespaces", "SYNOD_TEST_REQUIRE_MOUNT");
            return None;
        }
        let folder = TempDir::new_in(if has_namespaces { "/tmp" } else { "/var/tmp" }).unwrap();
        let at = |name: &str| folder.path().join(name);
        for name in ["home", "shared"] {
            fs::create_dir(at(name)).unwrap();
        }
        fs::write(at("home/.gitconfig"), "[init]\n\tdefaultBranch = main\n").unwrap();
        fs::write(at("shared/in"), "lamp\n").unwrap();
        let mut server = match machine {
            Machine::WithNamespaces => Command::new(binary()),
            Machine::Unprivileged => unprivileged(folder.path()),
            Machine::WithoutNamespaces => {
                let mut python = Command::new("python3");
                python.args(["-c", include_str!("without_namespaces.py")]).arg(binary());
                python
            }
        };
        let ports = Ports::claim(2);
        server.args(["server", "--stop-with-stdin", "--secure", "--job-commands", "true"]);
        server.args(["--data", DATA, "--job-directories"]).arg(at("shared"));
        server.args(["--listen-client", &ports.address(0), "--listen-peer", &ports.address(1)]);
        server.current_dir(folder.path()).env("HOME", at("home"));
        let mut process = Process::start("n1", &mut server, folder.path());
        process.wait_for_output(|output| output.contains("client configuration"));
        Some(SecureNode { _process: process, ports, folder })
    }

    /// A path in the directory that jobs may use.
    pub fn shared(&self, name: &str) -> PathBuf {
        self.folder.path().join("shared").join(name)
    }

    pub fn endpoint(&self) -> String {
        self.ports.address(0)
    }

    /// Runs a program in the shared directory, logged in as root. It must succeed; returns its output.
    #[track_caller]
    pub fn succeed(&self, command: &mut Command) -> String {
        let login = self.folder.path().join(DATA).join("pki/client/config.toml");
        command.env("SYNOD_CLIENT_CONFIG", login).env("SYNOD_ENDPOINTS", self.endpoint());
        let output = command.current_dir(self.shared("")).stdin(Stdio::null()).output().unwrap();
        assert!(
            output.status.success(),
            "{command:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    pub fn synod(&self, arguments: &[&str]) -> String {
        self.succeed(Command::new(binary()).args(arguments))
    }

    /// Runs a shell script as the mapper of the line `lamp`, and returns its output without the tabs.
    #[track_caller]
    pub fn map(&self, script: &str, options: &[&str]) -> String {
        fs::write(self.shared("map.sh"), script).unwrap();
        let mut job = Command::new(binary());
        job.args(["streaming", "-D", "mapreduce.map.maxattempts=1"]).args(options);
        job.args(["-file", "map.sh", "-mapper", "sh -e map.sh", "-reducer", "NONE"]);
        job.args(["-input", "in", "-output", "synod://out", "--endpoints", &self.endpoint()]);
        self.succeed(&mut job);
        let output = self.synod(&["files", "get", "out/part-00000", "-"]);
        self.synod(&["files", "delete", "--recursive", "out"]);
        output.replace('\t', "")
    }
}

/// The command for a copy of the binary in `folder`. Root runs it as `nobody`, who then owns the folder.
fn unprivileged(folder: &Path) -> Command {
    const NOBODY: u32 = 65534;
    let copy = folder.join("synod");
    // A descriptor of this process could leak into another test's child, and keep the file busy.
    assert!(Command::new("cp").arg(binary()).arg(&copy).status().unwrap().success());
    if folder.metadata().unwrap().uid() != 0 {
        return Command::new(copy);
    }
    for name in ["", "home", "shared"] {
        chown(folder.join(name), Some(NOBODY), Some(NOBODY)).unwrap();
    }
    let mut command = Command::new("setpriv");
    command.args([format!("--reuid={NOBODY}"), format!("--regid={NOBODY}")]);
    command.arg("--clear-groups").arg(copy);
    command
}

const DATA: &str = "a-data-directory-whose-name-leaves-no-room-for-sockets";
