//! Logins at the survivor of a cluster that has lost its majority.

use std::time::{Duration, Instant};

use synod_testkit::{TIMEOUT, wait_for};
use tempfile::TempDir;

use super::nodes::{assert_refused, cluster, run, run_anonymously, succeed};

#[test]
fn root_can_diagnose_back_up_and_recover_the_survivor_also_after_its_restart() {
    let folder = TempDir::new().unwrap();
    let [mut survivor, mut second, mut third] = cluster(folder.path(), "");
    succeed(&survivor, "put greeting hello");
    succeed(&survivor, "tables create rows");
    succeed(&survivor, "tasks partitions mails 2");
    second.kill();
    third.kill();
    for restarts in [false, true] {
        if restarts {
            survivor.kill();
            survivor.start();
        }
        wait_for("doctor to name the lost members", TIMEOUT, || {
            let report = String::from_utf8(run(&survivor, "doctor").stdout).unwrap();
            ["n2", "n3", "has no leader"].iter().all(|words| report.contains(words)).then_some(())
        });
        // A command that waited for a leader would take this long.
        let started = Instant::now();
        let [status, doctor] =
            ["status", "doctor"].map(|command| run(&survivor, &format!("{command} --timeout 60s")));
        assert!(started.elapsed() < Duration::from_secs(60), "{status:?} {doctor:?}");
        assert_refused(&status, "2 of its 3 voters do not answer");
        let (table, report) = (String::from_utf8(status.stdout).unwrap(), doctor.stdout);
        for (name, role) in
            [("n1", "no leader"), ("n2", "does not answer"), ("n3", "does not answer")]
        {
            assert!(
                table.lines().any(|row| row.starts_with(name) && row.contains(role)),
                "{table}"
            );
        }
        let report = String::from_utf8(report).unwrap();
        assert!(
            report.contains("`synod recover`") && !report.contains("members remove"),
            "{report}"
        );
        assert_eq!(succeed(&survivor, "get greeting --serializable"), "greeting\nhello\n");
        succeed(
            &survivor,
            &format!("backups create --stale {}", folder.path().join("backups").display()),
        );
        let guess = run_anonymously(
            &survivor,
            "get greeting --serializable --user root:guess --timeout 2s",
        );
        assert_refused(&guess, "synod: ");
    }
    survivor.kill();
    synod_testkit::succeed(&["recover", "--data", survivor.data().to_str().unwrap()]);
    survivor.start();
    survivor.wait_ready();
    assert_eq!(succeed(&survivor, "get greeting"), "greeting\nhello\n");
    succeed(&survivor, "put greeting again");
}
