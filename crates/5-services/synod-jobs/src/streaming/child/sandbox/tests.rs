//! Runs shell lines under every kind of plan.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};

use tempfile::TempDir;

use super::*;
use crate::streaming::child::launch::Launch;

fn sandbox<'a>(confinement: &'a Confinement, job_folder: &'a Path, has_users: bool) -> Sandbox<'a> {
    let is_data_directory = |path: &Path| path.join("identity.toml").exists();
    let options = SandboxOptions { is_required: false, has_users, is_data_directory };
    Sandbox { confinement, options, job_folder }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Worker {
    Open,
    WithUsers,
    WithDirectories,
}

/// The files of a node, and the directory `in` for jobs. Commands find them below `$R`.
#[derive(Debug)]
struct Machine {
    root: TempDir,
    worker: Worker,
    support: Support,
}

const SECRETS: [&str; 4] = ["a/data/identity.toml", "a/data/wal/1", "a/backups/1", "etc/key"];

impl Machine {
    fn new(parent: &str, worker: Worker, support: Support) -> Machine {
        let machine = Machine { root: tempfile::tempdir_in(parent).unwrap(), worker, support };
        let others = ["a/data/jobs/1/work/own", "a/data/jobs/1/tmp/own", "in/a", "b/other"];
        for name in SECRETS.iter().chain(&others) {
            fs::create_dir_all(machine.at(name).parent().unwrap()).unwrap();
            fs::write(machine.at(name), "text").unwrap();
        }
        symlink("in", machine.at("listed")).unwrap();
        machine
    }

    fn at(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn confinement(&self) -> Confinement {
        let protected =
            ["/proc", SECRETS[0], "a/data/wal", "a/data/jobs", "a/backups", "etc/key", "b/later"];
        Confinement {
            directories: (self.worker == Worker::WithDirectories).then(|| vec![self.at("listed")]),
            protected: protected.map(|name| self.at(name)).into(),
            ..Confinement::default()
        }
    }

    fn command(&self, arguments: &[&str]) -> (Command, Option<PidNamespace>) {
        let (confinement, jobs) = (self.confinement(), self.at("a/data/jobs"));
        let sandbox = sandbox(&confinement, &jobs, self.worker != Worker::Open);
        let paths = ["1/work", "1/tmp"].map(|name| (jobs.join(name), Grant::All));
        let plan = plan::plan(&sandbox, &jobs.join("1"), &paths, self.support).unwrap();
        let launch = Launch {
            arguments: arguments.iter().map(|&word| word.into()).collect(),
            folder: paths[0].0.clone(),
            environment: BTreeMap::from([
                ("PATH".into(), "/usr/bin:/bin".into()),
                ("R".into(), self.root.path().into()),
                ("WORKER".into(), std::process::id().to_string().into()),
            ]),
        };
        let mut command = launch.command(&|_| false).unwrap();
        let namespace = confine(&mut command, &plan).unwrap();
        (command, namespace)
    }

    /// Returns the exit code, once all of the command's processes have ended.
    fn run(&self, script: &str) -> i32 {
        let (mut command, namespace) = self.command(&["sh", "-c", script]);
        command.stderr(fs::File::create(self.at("log")).unwrap());
        let mut group = Launch::spawn(command, namespace).unwrap();
        assert!(group.wait_for_end(synod_testkit::TIMEOUT), "{self:?} {script}");
        crate::streaming::child::end::code_of(group.end().unwrap())
    }

    /// Checks in one command which of the lines succeed.
    #[track_caller]
    fn check<T: AsRef<str>>(&self, rows: &[(T, bool)]) {
        let mut script = String::new();
        for (index, (line, succeeds)) in rows.iter().enumerate() {
            let unless = if *succeeds { "||" } else { "&&" };
            script += &format!("({}) > /dev/null {unless} exit {}\n", line.as_ref(), index + 10);
        }
        let code = self.run(&(script + "exit 0"));
        let row = rows.get((code as usize).wrapping_sub(10)).map(|(line, _)| line.as_ref());
        let log = fs::read_to_string(self.at("log")).unwrap();
        assert_eq!(code, 0, "{self:?} {row:?}: {log}");
    }
}

/// What this machine supports. `None` if it forbids namespaces.
fn with_namespaces() -> Option<Support> {
    let support = support(true).unwrap();
    if !support.has_namespaces {
        synod_testkit::leave_out("the sandbox with namespaces", "SYNOD_TEST_REQUIRE_MOUNT");
    }
    support.has_namespaces.then_some(support)
}

fn without_namespaces() -> Support {
    Support { has_namespaces: false, ..support(true).unwrap() }
}

#[test]
fn no_plan_lets_a_command_reach_the_nodes_files() {
    for support in with_namespaces().into_iter().chain([without_namespaces()]) {
        for worker in [Worker::Open, Worker::WithUsers, Worker::WithDirectories] {
            check_guards(&Machine::new("/tmp", worker, support));
        }
    }
}

fn check_guards(machine: &Machine) {
    let (worker, has_namespaces) = (machine.worker, machine.support.has_namespaces);
    let mut refused = Vec::from(
        [
            "cat ../../../wal/1 || cat /proc/$WORKER/root/$R/etc/key || cat /proc/$WORKER/environ",
            "mv $R/a $R/a2 || mv $R/a/data $R/a/c || mkdir $R/b/later || mkdir $R/a/data/new",
            "unshare -Urm umount -l $R/a/data",
        ]
        .map(String::from),
    );
    for name in SECRETS {
        let uses = "cat $f || (echo >> $f) || unlink $f || mv $f $f.old || ln $f link";
        refused.push(format!("f=$R/{name}; {uses}"));
        if has_namespaces {
            let changes = "chmod 777 $f || chown $(id -u) $f || chmod 777 ${f%/*}";
            refused.push(format!("f=$R/{name}; {changes}"));
        }
    }
    let mut rows = Vec::from_iter(refused.iter().map(|line| (line.as_str(), false)));
    let is_isolated = has_namespaces && worker != Worker::Open;
    rows.extend([
        ("cat own $R/listed/a > $R/in/b && ln ../tmp/own linked", true),
        ("chmod +x own $R/in/a && touch -d 2001-01-01 own && flock own true", true),
        ("cat /proc/self/stat /proc/meminfo /dev/fd/0 < own", true),
        ("ln -s a $R/in/link", worker == Worker::Open),
        ("echo > $R/a/new", has_namespaces && worker == Worker::Open),
        ("cat $R/b/other", worker != Worker::WithDirectories),
        ("cat /proc/$WORKER/cmdline", !is_isolated),
        ("kill -0 $WORKER", !is_isolated && !machine.support.has_scopes),
    ]);
    machine.check(&rows);
    for name in SECRETS {
        assert_eq!(fs::read_to_string(machine.at(name)).unwrap(), "text");
    }
}

#[test]
fn a_strict_command_gets_private_temporary_directories_even_around_the_nodes_files() {
    let Some(support) = with_namespaces() else { return };
    for parent in ["/tmp", "/var/tmp", "/dev/shm"] {
        for worker in [Worker::WithUsers, Worker::WithDirectories] {
            let machine = Machine::new(parent, worker, support);
            machine.check(&[
                ("mkdir $R.d && echo > $R.d/a && mv $R.d/a $R.a", true),
                ("echo > $R/in/b", true),
                ("test ! -L ${R%/*} && test ! -L $R/in", true),
                // The rights on the private directory must not reach the shared one below it.
                ("ln -s a $R/in/link || cat $R/etc/key", false),
            ]);
            // Without listed directories, the machine's other entries are shared in place.
            if worker == Worker::WithDirectories {
                machine.check(&[("ln -s a $R.link", true)]);
            }
            assert!(machine.at("in/b").exists());
            assert!(!Path::new(&format!("{}.d", machine.root.path().display())).exists());
        }
    }
}

#[test]
fn a_listed_directory_directly_in_a_temporary_one_is_no_link_and_takes_none() {
    let supports = with_namespaces().into_iter().chain([without_namespaces()]);
    for (support, parent) in supports.flat_map(|support| [(support, "/tmp"), (support, "/dev/shm")])
    {
        let machine = Machine::new("/var/tmp", Worker::WithDirectories, support);
        let listed = tempfile::tempdir_in(parent).unwrap();
        fs::remove_file(machine.at("listed")).unwrap();
        symlink(listed.path(), machine.at("listed")).unwrap();
        let listed = listed.path().display();
        machine.check(&[
            (format!("echo > {listed}/a && find {listed} -type f | grep ."), true),
            (format!("rm $(mktemp -p {parent})"), true),
            (format!("ln -s a {listed}/link || ln -s a $R/listed/link"), false),
        ]);
    }
}

#[test]
fn without_namespaces_a_command_shares_the_temporary_directories_that_hold_nothing_protected() {
    for (parent, has_tmp) in [("/var/tmp", true), ("/tmp", false)] {
        let machine = Machine::new(parent, Worker::WithDirectories, without_namespaces());
        machine.check(&[("rm $(mktemp -p /tmp)", has_tmp), ("cat $R/etc/key", false)]);
        let promise = promise::describe(&machine.confinement(), machine.support);
        assert_eq!(promise.text.contains("cannot create files in /tmp"), !has_tmp, "{promise:?}");
    }
}

#[test]
fn a_command_reaches_unlisted_sockets_only_where_the_promise_says_so() {
    let supports = with_namespaces().into_iter().chain([without_namespaces()]);
    let before_7_1 = |support| Support { can_limit_sockets: false, ..support };
    for support in supports.flat_map(|support| [support, before_7_1(support)]) {
        let machine = Machine::new("/tmp", Worker::WithDirectories, support);
        let name = SocketAddr::from_abstract_name(machine.root.path().to_str().unwrap()).unwrap();
        let _abstract = UnixListener::bind_addr(&name).unwrap();
        let _files = ["in/s", "b/s"].map(|name| UnixListener::bind(machine.at(name)).unwrap());
        let connect = |address: &str| {
            let open = "socket(S, AF_UNIX, SOCK_STREAM, 0)";
            format!(
                "perl -MSocket -e '{open}; connect(S, pack_sockaddr_un(\"{address}\")) or die $!'"
            )
        };
        let reaches_files = !support.has_namespaces && !support.can_limit_sockets;
        machine.check(&[
            (connect("$ENV{R}/in/s"), true),
            (connect("$ENV{R}/b/s"), reaches_files),
            (connect("\\0$ENV{R}"), !support.has_scopes),
        ]);
        let promise = promise::describe(&machine.confinement(), support).text;
        assert_eq!(promise.contains("the account's Unix sockets"), reaches_files, "{promise}");
        assert_eq!(promise.contains("abstract"), !support.has_scopes, "{promise}");
    }
}

#[test]
fn a_command_in_a_pid_namespace_ends_as_any_other_and_leaves_no_process() {
    let Some(support) = with_namespaces() else { return };
    let machine = Machine::new("/tmp", Worker::WithDirectories, support);
    assert_eq!(machine.run("exit 7"), 7);
    assert_eq!(machine.run("kill -TERM $$"), 143);
    // The process leaves the group, and holds the lock for as long as it lives.
    let script = "mkfifo up; setsid flock $R/in/a sh -c 'echo > up; sleep 1000' & read line < up";
    assert_eq!(machine.run(script), 0);
    fs::File::open(machine.at("in/a")).unwrap().try_lock().unwrap();
    let (command, namespace) = machine.command(&["/missing"]);
    let error = Launch::spawn(command, namespace).unwrap_err().to_string();
    assert!(error.contains("No such file"), "{error}");
}

#[test]
fn commands_in_different_pid_namespaces_have_different_ids() {
    let Some(support) = with_namespaces() else { return };
    let machine = Machine::new("/tmp", Worker::WithDirectories, support);
    assert_eq!([(); 2].map(|()| machine.run("mkdir $R/in/$$")), [0, 0]);
}

#[test]
fn a_command_inherits_s3_credentials_unless_they_reach_backups() {
    for (backups, is_in_s3) in [("/backups", false), ("s3://b/backups", true)] {
        let confinement = Confinement { protected: vec![backups.into()], ..Confinement::default() };
        let sandbox = sandbox(&confinement, Path::new("/"), false);
        let names = ["AWS_SECRET_ACCESS_KEY", "SYNOD_ENDPOINTS", "SYNOD_USER"];
        assert_eq!(names.map(|name| sandbox.hides(OsStr::new(name))), [is_in_s3, false, true]);
    }
}
