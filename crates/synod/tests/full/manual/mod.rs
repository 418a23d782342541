//! Runs the pages of the manual as printed. A page's first line, `<!-- test: AREA -->`, names its test.
//!
//! `cargo xtask tidy` checks that every page names one. The pages are read at run time: `SYNOD_TEST_PAGE`
//! selects one, such as `guides/tasks.md`, and `SYNOD_TEST_DOCS` the `docs` of another checkout.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, panic};

use synod_testkit::shell::{Network, Shell};
use synod_testkit::{fixture, target_dir};

macro_rules! areas {
    ($($area:ident)*) => {$(
        mod $area {
            #[test]
            fn pages_run_as_printed() {
                super::run_pages(stringify!($area));
            }
        }
    )*};
}

areas!(core etcd services gateway tables tasks sdk redis sites kafka files sql jobs upgrade);

/// Runs all pages of the area, even if one fails.
fn run_pages(area: &str) {
    let docs =
        env::var_os("SYNOD_TEST_DOCS").map_or_else(|| fixture("../../../docs"), PathBuf::from);
    let docs = docs.canonicalize().unwrap();
    let selected = env::var_os("SYNOD_TEST_PAGE");
    let marker = format!("<!-- test: {area} -->\n");
    let mut pages: Vec<PathBuf> = ["guides", "operations", "reference"]
        .into_iter()
        .flat_map(|part| fs::read_dir(docs.join(part)).unwrap())
        .map(|entry| entry.unwrap().path())
        .filter(|path| selected.as_ref().is_none_or(|name| path.ends_with(name)))
        .filter(|path| fs::read_to_string(path).unwrap().starts_with(&marker))
        .collect();
    assert!(!pages.is_empty(), "no selected page starts with {marker}");
    pages.sort();
    let repo = docs.parent().unwrap();
    pages.retain(|page| panic::catch_unwind(|| run_page(repo, page)).is_err());
    assert!(pages.is_empty(), "these pages do not run as printed: {pages:?}");
}

fn run_page(repo: &Path, page: &Path) {
    println!("{}", page.display());
    let Some(mut shell) = Shell::start(Network::Private, &[]) else { return };
    shell.retry_delay = Duration::from_millis(250);
    let python = env::var("SYNOD_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    shell.run(&format!("repo='{}' target='{}'", repo.display(), target_dir().display()));
    shell.run(&format!("python='{python}'; . \"$repo/crates/synod/tests/full/manual/setup.sh\""));
    shell.follow_all(&fs::read_to_string(page).unwrap());
}
