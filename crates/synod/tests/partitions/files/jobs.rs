//! `synod://` as the input and the output of jobs.

use std::path::Path;

use synod::jobs::commit::Manifest;
use synod::jobs::{JobError, Progress};
use synod::server::local_stores;
use synod::tables::{FILE_CHUNKS_TABLE, TableChange, Tables};
use synod_testkit::parts::{assert_same, parts};
use synod_testkit::process::Process;

use super::*;

#[test]
fn a_word_count_that_loses_a_node_equals_the_local_one() {
    let mut f = Fixture::start(3, &["--job-slots", "1"]);
    f.write(
        "text",
        String::from_iter(
            (0..30_000_u64).map(|n| format!("w{:0100}\né{}\n", n % 977, n * n % 5003)),
        ),
    );
    let count = "streaming -numReduceTasks 4 -mapper cat";
    stdout_of(f.command(&format!("{count} -input text -output expected -reducer")).arg("uniq -c"));
    f.run("files put text in/");
    f.write("started.hold", "");
    let started = f.local("started");
    let reducer = format!(
        "sh -c 'echo >> {0}; while [ -e {0}.hold ]; do sleep 0.1; done; uniq -c'",
        started.display()
    );
    let line = format!("{count} -endpoints ALL -input synod://in -output synod://out -reducer");
    let mut job = Process::start("job", f.command(&line).arg(reducer), f.cluster.folder());
    wait_for("a reduce task on each node", TIMEOUT, || {
        fs::read(&started).ok().filter(|lines| lines.len() >= 3)
    });
    f.cluster.nodes[2].kill();
    fs::remove_file(f.local("started.hold")).unwrap();
    wait_for("the job's end", 2 * TIMEOUT, || {
        let paths = f.paths("out");
        assert_eq!(
            paths.matches("out/part-").count(),
            4 * paths.matches("_SUCCESS").count(),
            "{paths}"
        );
        (!job.is_running()).then_some(())
    });
    assert!(job.wait(TIMEOUT).success(), "{}", job.stderr());
    f.run("files get out");
    assert_same(&parts(&f.local("out")), &parts(&f.local("expected")));
}

#[test]
fn streaming_jobs_publish_everything_or_nothing() {
    let f = Fixture::start(1, &[]);
    f.wait(f.files.put("in/a.txt", "b\n"));
    f.wait(f.files.put("in/sub/c.zst", zstd::encode_all(&b"a\n"[..], 1).unwrap()));
    f.wait(f.files.put("in/_hidden", "x\n"));
    for place in ["-store", "-endpoints"] {
        let job = format!(
            "streaming {place} ALL -input synod://in -output synod://out -mapper cat -reducer"
        );
        f.refuses(&format!("{job} false"), "false");
        assert_eq!(f.paths("out"), "");
        stdout_of(f.command(&job).arg("sh -c 'tee $mapreduce_task_output_dir/copy'"));
        assert_eq!(f.paths("out"), "out/_SUCCESS out/copy out/part-00000");
        assert_eq!(f.wait(f.files.get("out/part-00000")), "a\t\nb\t\n");
        f.refuses(&format!("{job} cat"), "exists");
        assert_eq!(f.wait(f.files.remove_below("out")), 3);
    }
    f.run("run sort synod://in/*.txt --output sorted");
    assert_eq!(parts(&f.local("sorted"))["part-00000"], b"b\n");
    f.wait(f.files.put("i[n]/a", "literal\n"));
    f.run("run sort synod://i[n] --output literal");
    assert_eq!(parts(&f.local("literal"))["part-00000"], b"literal\n");
    f.refuses("run sort synod://none --output x", "synod://none");
}

#[test]
fn late_attempts_and_coordinators_cannot_change_an_output() {
    let f = Fixture::start(1, &[]);
    let (stores, output, progress) =
        (local_stores(&f.cluster.clients()), Path::new("synod://out"), &Progress::new());
    let store = stores.output_of(output).unwrap().unwrap();
    let attempts = store.for_attempts().unwrap();
    let stage = |mark: &str, name: &str| {
        f.write("part", name);
        attempts.stage(output, mark, name, &f.local("part"), progress)
    };
    let commit = |mark: &str, name: &str| {
        attempts.commit(output, mark, vec![(name.into(), "part".into())], &Manifest::default())
    };
    let failed = store.claim(output, None).unwrap();
    assert!(matches!(store.claim(output, None), Err(JobError::OutputExists { .. })));
    stage(&failed, "first").unwrap();
    assert_eq!(store.clean(output, &failed, progress).unwrap(), None);
    assert!(stage(&failed, "late").is_err() && commit(&failed, "first").is_err());

    let mark = store.claim(output, None).unwrap();
    stage(&mark, "winner").and(stage(&mark, "loser")).unwrap();
    commit(&mark, "winner").and(commit(&mark, "loser")).unwrap();
    assert!(store.clean(output, &mark, progress).unwrap().is_some());
    assert!(stage(&mark, "late").is_err());
    assert_eq!(f.paths(""), "out/_SUCCESS out/part");
    assert_eq!(f.wait(f.files.get("out/part")), "winner");
}

#[test]
fn a_node_first_maps_the_files_that_it_stores() {
    let f = Fixture::of(Cluster::start_adjusted(2, &["--job-slots", "1"], |number, node| {
        node.arguments.extend(["--jobs".to_owned(), (number == 0).to_string()]);
    }));
    let count = 16;
    for number in 0..count {
        f.wait(f.files.put(&format!("in/{number:02}"), format!("{number:02}\n").repeat(6000)));
    }
    let mut change = TableChange::default();
    change.replicas = Some(1);
    f.runtime
        .block_on(async {
            remote(&f.cluster.clients()).alter_table(FILE_CHUNKS_TABLE, change).await
        })
        .unwrap();
    wait_for("one copy of each", 3 * TIMEOUT, || {
        (f.cluster.nodes.iter().flat_map(segments).count() == count).then_some(())
    });
    let first_line = |segment| fs::read_to_string(segment).unwrap()[..3].to_owned();
    let mut stored = Vec::from_iter(segments(&f.cluster.nodes[0]).into_iter().map(first_line));
    stored.sort();
    let job =
        "streaming -endpoints ALL -input synod://in -output synod://out -numReduceTasks 0 -mapper";
    stdout_of(f.command(job).arg(format!("sh -c 'uniq >> {}'", f.local("order").display())));
    let order = fs::read_to_string(f.local("order")).unwrap();
    assert!(
        order.starts_with(&stored.concat()) && !order.lines().is_sorted(),
        "{stored:?} {order}"
    );
    assert_eq!(order.lines().count(), count);
}
