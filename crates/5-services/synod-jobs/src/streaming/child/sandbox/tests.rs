//! Runs shell lines under every kind of plan.

use std::fs;

use super::*;

fn sandbox<'a>(confinement: &'a Confinement, job_folder: &'a Path, has_users: bool) -> Sandbox<'a> {
    let is_data_directory = |path: &Path| path.join("identity.toml").exists();
    let options = SandboxOptions { is_required: false, has_users, is_data_directory };
    Sandbox { confinement, options, job_folder }
}

#[test]
fn no_plan_lets_a_command_reach_the_nodes_files() {
    // Where namespaces are forbidden, workers use only the plans without them.
    for has_namespaces in [false, has_namespaces().unwrap()] {
        for (has_users, is_listed) in [(false, false), (true, false), (true, true)] {
            check_plan(has_namespaces, has_users, is_listed);
        }
    }
}

fn check_plan(has_namespaces: bool, has_users: bool, is_listed: bool) {
    let root = tempfile::tempdir().unwrap();
    let at = |name: &str| root.path().join(name);
    let secrets = ["a/data/identity.toml", "a/data/wal/1", "a/backups/1", "etc/key"];
    for name in secrets.iter().chain(&["a/data/jobs/1/work/own", "a/data/jobs/1/tmp/own", "in/a"]) {
        fs::create_dir_all(at(name).parent().unwrap()).unwrap();
        fs::write(at(name), "text").unwrap();
    }
    let protected =
        ["/proc", secrets[0], "a/data/wal", "a/data/jobs", "a/backups", "etc/key", "b/later"];
    fs::create_dir(at("b")).unwrap();
    let confinement = Confinement {
        directories: is_listed.then(|| vec![at("in")]),
        protected: protected.map(at).into(),
        ..Confinement::default()
    };
    let jobs = at("a/data/jobs");
    let own = ["1/work", "1/tmp"].map(|name| (jobs.join(name), Grant::All));
    let plan = plan::plan(&sandbox(&confinement, &jobs, has_users), &own, has_namespaces);
    let check = |line: &str, succeeds: bool| {
        let mut command = Command::new("sh");
        command.args(["-c", line]).env("R", root.path()).current_dir(&own[0].0);
        confine(&mut command, &plan).unwrap();
        let ended = command.output().unwrap();
        let case = (has_namespaces, has_users, is_listed);
        assert_eq!(ended.status.success(), succeeds, "{case:?} {line}: {ended:?}");
    };
    for name in secrets {
        let uses = "cat $f || (echo >> $f) || unlink $f || mv $f $f.old || ln $f link";
        check(&format!("f=$R/{name}; {uses}"), false);
        assert_eq!(fs::read_to_string(at(name)).unwrap(), "text");
        if has_users || has_namespaces {
            check(
                &format!("f=$R/{name}; chmod 777 $f || chown $(id -u) $f || chmod 777 ${{f%/*}}"),
                false,
            );
        }
    }
    check(
        "cat ../../../wal/1 || cat /proc/$PPID/root/$R/etc/key || cat /proc/$PPID/environ",
        false,
    );
    check("mv $R/a $R/c || mv $R/a/data $R/a/c || mkdir $R/b/later || mkdir $R/a/data/new", false);
    check("unshare -Urm umount -l $R/a/data", false);
    check("cat own $R/in/a > $R/in/b && ln ../tmp/own linked && echo > /dev/null", true);
    check("chmod +x own $R/in/a", !plan.needs_filter);
    check("echo > $R/a/new", has_namespaces && !has_users);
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
