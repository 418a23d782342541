//! `--check` on scripts as they lie in a folder.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::bench::Bench;

#[test]
fn shipped_scripts_are_looked_at_before_they_are_run_anywhere() {
    let bench = Bench::with_input("a\n");
    let portable = "import sys\nfor line in sys.stdin:\n    sys.stdout.write(line)\n";
    bench.script("sorted.sh", "LC_ALL=C sort | uniq -c");
    bench.put("m.py", format!("#!/usr/bin/env python3\n{portable}"));
    fs::set_permissions(bench.path("m.py"), PermissionsExt::from_mode(0o755)).unwrap();
    let job = ["-files", "m.py,sorted.sh", "-mapper", "m.py", "-reducer", "sorted.sh"];
    let check = |words: &[&str]| {
        let words =
            [&["streaming", "--check"], words, &["-input", "in", "-output", "out"]].concat();
        let done = bench.command(&words).output().unwrap();
        (done.status.code(), String::from_utf8(done.stdout).unwrap())
    };
    let (code, printed) = check(&job);
    assert!(code == Some(0) && printed.contains("no problems found"), "{printed}");
    // Each of these is one thing to look at.
    fs::set_permissions(bench.path("m.py"), PermissionsExt::from_mode(0o644)).unwrap();
    bench.script("sorted.sh", "sort | uniq -c");
    let (code, printed) = check(&job);
    assert_eq!((code, printed.lines().count()), (Some(1), 2), "{printed}");
    assert!(
        printed.contains("m.py: the file is not executable") && printed.contains("sorted.sh: sort"),
        "{printed}"
    );
    bench.put("m.py", portable);
    assert!(check(&job).1.contains("m.py: cannot be executed without a #! line"));
    bench.put("m.py", "#!/usr/bin/env python3\nimport random\nprint(random.random())\n");
    let (_, printed) = check(&job);
    assert!(
        printed.contains("does not appear to read standard input") && printed.contains("random."),
        "{printed}"
    );
    assert!(!bench.path("out").exists(), "it runs nothing");
}
