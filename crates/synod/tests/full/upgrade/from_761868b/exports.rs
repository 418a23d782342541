//! A table's export when either the node or the dedicated worker is of the released version.

use std::fs;

use synod_testkit::cluster::{Cluster, wrapped};
use synod_testkit::process::Process;
use synod_testkit::synod;

use super::RELEASE;

#[test]
fn an_export_without_snapshots_writes_its_parts_and_warns() {
    for (node, worker) in [(Vec::new(), RELEASE.wrapper()), (RELEASE.wrapper(), Vec::new())] {
        let cluster = Cluster::start_within(1, |_| node.clone(), &["--jobs", "false"]);
        let command = |wrapper: &[String], line: &str| {
            let mut command = wrapped(wrapper, synod(&Vec::from_iter(line.split(' '))));
            command.args(["--endpoints", &cluster.endpoints()]).current_dir(cluster.folder());
            command
        };
        let run = |line| {
            let output = command(&[], line).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            String::from_utf8(output.stderr).unwrap()
        };
        let mut worker = command(&worker, "worker --stop-with-stdin --data w");
        let mut worker = Process::start("w", &mut worker, cluster.folder());
        worker.wait_for_output(|output| output.contains(" ready"));
        for line in ["table create t", "table put t a 1", "table put t b 2"] {
            run(line);
        }
        let warned =
            run("run export table://t -q --set format=csv --records-per-split 1 --output out");
        assert!(warned.contains("does not show one moment"), "{warned}");
        let part = fs::read_to_string(cluster.folder().join("out/part-00001")).unwrap();
        assert_eq!(part, "\"key\",\"value\"\n\"b\",\"2\"\n");
    }
}
