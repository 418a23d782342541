//! The needs of ordinary programs, as shell lines that are cheap enough for the gate.

use std::fs::File;

use super::node::{Machine, SecureNode};

const ORDINARY: &str = r#"
lock=/tmp/wrapper.lock.$mapreduce_job_id.$(basename "$(mktemp -u)")
exec 9> "$lock"; flock 9; rm "$lock" "$(mktemp -p /dev/shm)"
cat /proc/self/stat > /dev/null
echo true > script; chmod +x script; touch -d 2001-01-01 script; ./script
test ! -e ~/.gitconfig; mkdir ~/.cache
ln script "$TMPDIR/on-the-same-mount"
find "$TMPDIR" -type f | grep -q on-the-same-mount; test ! -L /tmp
perl -MIO::Socket -e 'my $path = "$ENV{TMPDIR}/" . "s" x 32;
    my $listener = IO::Socket::UNIX->new(Local => $path, Listen => 1) or die $!;
    -S $path and IO::Socket::UNIX->new($path) or die $!'
env/bin/interpreter -c 'sed s/lamp/desk/'
"#;

fn check_ordinary_lines(machine: Machine, promise: &[&str]) {
    let Some(node) = SecureNode::start(machine) else { return };
    let mut link = tar::Header::new_gnu();
    link.set_entry_type(tar::EntryType::Symlink);
    link.set_size(0);
    let mut archive = tar::Builder::new(File::create(node.shared("env.tar")).unwrap());
    archive.append_link(&mut link, "bin/interpreter", "/bin/sh").unwrap();
    archive.finish().unwrap();
    assert_eq!(node.map(ORDINARY, &["-archives", "env.tar#env"]), "desk\n");
    let findings = node.synod(&["doctor"]);
    assert!(promise.iter().all(|words| findings.contains(words)), "{findings}");
}

#[test]
fn ordinary_lines_run_with_namespaces_and_doctor_names_the_full_promise() {
    check_ordinary_lines(Machine::WithNamespaces, &["jobs are isolated", "1 of 1 nodes"]);
}

#[test]
fn ordinary_lines_run_without_namespaces_and_doctor_recommends_another_account() {
    check_ordinary_lines(Machine::WithoutNamespaces, &["without namespaces", "another account"]);
}
