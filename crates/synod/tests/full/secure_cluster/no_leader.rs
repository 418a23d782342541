//! Logins at the survivor of a cluster that has lost its majority.

use synod_testkit::{TIMEOUT, wait_for};
use tempfile::TempDir;

use super::nodes::{assert_refused, cluster, run, run_anonymously, succeed};

#[test]
fn root_can_diagnose_and_back_up_the_survivor_also_after_its_restart() {
    let folder = TempDir::new().unwrap();
    let [mut survivor, mut second, mut third] = cluster(folder.path(), "");
    succeed(&survivor, "put greeting hello");
    second.kill();
    third.kill();
    for restarts in [false, true] {
        if restarts {
            survivor.kill();
            survivor.start();
        }
        wait_for("doctor to name the lost members", TIMEOUT, || {
            let report = String::from_utf8(run(&survivor, "doctor").stdout).unwrap();
            ["n2", "n3"].iter().all(|name| report.contains(name)).then_some(())
        });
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
}
