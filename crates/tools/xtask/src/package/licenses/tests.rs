//! The list of third-party licenses, for crates in a temporary directory.

use super::*;

/// The page or the error. A path starts with its crate, and all crates but `tool` are shipped.
fn page(files: &[(&str, &str)], supplements: &str) -> Result<String, String> {
    let directory = tempfile::tempdir().unwrap();
    let mut crates = Vec::new();
    for (file, content) in files {
        let path = directory.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
        let name = file.split('/').next().unwrap();
        crates.push(Crate {
            name: name.into(),
            version: "1.0.0".into(),
            license: "MIT".into(),
            directory: directory.path().join(name),
            links_library: false,
            is_shipped: name != "tool",
        });
    }
    crates.dedup_by_key(|one| one.name.clone());
    render(&crates, &Supplements::parse(supplements).unwrap()).map_err(|error| format!("{error:#}"))
}

#[test]
fn each_text_of_the_shipped_crates_appears_once() {
    let files = [
        ("a/LICENSE", "no warranty"),
        ("a/vendor/z/NOTICE", "vendored"),
        ("a/src/license.rs", "unwanted"),
        ("b/LICENSES/MIT.txt", "no warranty"),
        ("tool/LICENSE", "unwanted"),
    ];
    let page = page(&files, "").unwrap();
    let counts = ["no warranty", "vendored", "unwanted"].map(|text| page.matches(text).count());
    assert_eq!(counts, [1, 1, 0]);
    assert!(page.contains("b 1.0.0: MIT\n    text 1: LICENSES/MIT.txt\n"), "{page}");
}

#[test]
fn neither_a_note_nor_the_name_of_a_license_replaces_its_text() {
    let files = [("a/lib.rs", ""), ("b/LICENSE", "../LICENSE-MIT")];
    let error = page(&files, "a = { note = 'MIT', texts = [] }").unwrap_err();
    assert!(error.contains("a 1.0.0 has no license text; b 1.0.0 has no license text"), "{error}");
}

#[test]
fn native_code_needs_an_entry() {
    let files = [("a/LICENSE", "no warranty"), ("a/vendor/z.c", "")];
    assert!(page(&files, "").unwrap_err().contains("a 1.0.0 has native code"));
    assert!(page(&files, "a = { note = 'Has z.', texts = [] }").unwrap().contains("Has z."));
}

#[test]
fn an_entry_quotes_another_crate_and_fails_when_the_lines_are_gone() {
    let entry =
        "[a]\nnote = ''\ntexts = [{ crate = 'tool', file = 'z.h', from = '(c)', to = 'ty' }]";
    let with_header = |header| page(&[("a/lib.rs", ""), ("tool/z.h", header)], entry);
    let page = with_header("typedef\n* (c) Z\n* no warranty.\nint z;").unwrap();
    assert!(page.ends_with("====\n\n* (c) Z\n* no warranty.\n"), "{page}");
    assert!(with_header("* (c) Z").unwrap_err().contains("z.h has no lines"));
}
