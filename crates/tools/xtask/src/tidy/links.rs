//! Relative links in Markdown lead to a file and a heading, and pages that any file names exist.
//!
//! Only inline links and `#` headings are read, because the manual uses no others.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::source;

/// The text of each file, by its path from the root. A binary file has none.
pub type Files = BTreeMap<String, String>;

/// Reads every file that git tracks or does not ignore.
pub fn read_all(root: &Path) -> Result<Files> {
    let read = |path: String| {
        let bytes = fs::read(root.join(&path)).with_context(|| path.clone())?;
        Ok((path, String::from_utf8(bytes).unwrap_or_default()))
    };
    source::list(root, "*")?.into_iter().map(read).collect()
}

/// The broken links, and the names of pages that do not exist.
pub fn violations(files: &Files) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in files {
        for page in named_pages(text).filter(|page| !files.contains_key(*page)) {
            found.push(format!("{path}: names {page}, which does not exist"));
        }
        if !is_markdown(path) {
            continue;
        }
        for (line, number) in prose(text) {
            for target in targets(line).filter(|target| !resolves(files, path, target)) {
                found.push(format!("{path}:{number}: no file or heading for the link {target}"));
            }
        }
    }
    found
}

pub fn is_markdown(path: &str) -> bool {
    Path::new(path).extension().is_some_and(|extension| extension == "md")
}

/// Paths of the manual's pages, also at the end of a longer path.
fn named_pages(text: &str) -> impl Iterator<Item = &str> {
    let ends_path = |letter: char| !letter.is_ascii_alphanumeric() && !"/-_.".contains(letter);
    text.match_indices(MANUAL)
        .filter_map(move |(start, _)| text[start..].split(ends_path).next())
        .map(|path| path.trim_end_matches('.'))
        .filter(|path| is_markdown(path))
}

/// The lines outside fenced code, with their numbers from 1.
fn prose(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let mut is_fenced = false;
    text.lines().zip(1..).filter(move |(line, _)| {
        is_fenced ^= line.trim_start().starts_with("```");
        !is_fenced
    })
}

/// The targets of a line's relative links, outside code spans.
fn targets(line: &str) -> impl Iterator<Item = &str> {
    let links = line.split('`').step_by(2).flat_map(|text| text.split("](").skip(1));
    links.filter_map(|link| link.split([')', ' ']).next()).filter(|target| !target.contains(':'))
}

fn resolves(files: &Files, page: &str, target: &str) -> bool {
    let (relative, anchor) = target.split_once('#').unwrap_or((target, ""));
    let Some(path) = resolve(page, relative) else { return false };
    if let Some(text) = files.get(&path) {
        return anchor.is_empty() || anchors(text).contains(anchor);
    }
    anchor.is_empty() && files.keys().any(|file| Path::new(file).starts_with(&path))
}

/// The path from the root, or `None` if it leaves the repository.
fn resolve(page: &str, relative: &str) -> Option<String> {
    let mut names: Vec<&str> = page.split('/').collect();
    if !relative.is_empty() {
        names.pop();
    }
    for name in relative.split('/').filter(|name| !["", "."].contains(name)) {
        if name == ".." {
            names.pop()?;
        } else {
            names.push(name);
        }
    }
    Some(names.join("/"))
}

/// The anchors that GitHub gives to a page's headings. A repeated one gets a number.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (line, _) in prose(text).filter(|(line, _)| line.starts_with('#')) {
        let mut name = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|letter| letter.is_alphanumeric() || "-_".contains(letter));
        let (mut anchor, mut repeats) = (name.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{name}-{repeats}");
        }
    }
    anchors
}

const MANUAL: &str = "docs/";

#[cfg(test)]
mod tests {
    use super::*;

    fn check(path: &str, text: &str) -> Vec<String> {
        let other = "# Kafka's `acks`\n## Limits\n## Limits\n```sh\n# Comment\n```\n";
        let files = [("b/c.md", other), ("docs/tutorial.md", ""), (path, text)];
        violations(&files.map(|(path, text)| (path.into(), text.into())).into())
    }

    #[test]
    fn a_link_needs_its_file_and_its_heading() {
        let link = |target| check("a/page.md", &format!("# Own\nSee [`it`]({target})."));
        for good in ["#own", "../b", "../b/c.md#kafkas-acks", "../b/c.md#limits-1", "http://x/y"] {
            assert_eq!(link(good), [""; 0]);
        }
        for bad in ["#limits", "c.md", "../b/c", "../b#x", "../b/c.md#comment", "../../b/c.md"] {
            assert_eq!(link(bad), [format!("a/page.md:2: no file or heading for the link {bad}")]);
        }
    }

    #[test]
    fn code_has_no_links() {
        assert_eq!(check("page.md", "`f[0](x)`\n```go\nGet[int](ctx)\n```\n"), [""; 0]);
        assert_eq!(check("main.go", "Get[int](ctx)"), [""; 0]);
    }

    #[test]
    fn a_page_that_source_code_names_must_exist() {
        assert_eq!(check("a.rs", "// See ../docs/tutorial.md."), [""; 0]);
        assert_eq!(check("a.rs", &format!("// See {MANUAL}moved.md.")).len(), 1);
    }
}
