//! Names and listings of files, for the file commands.
//!
//! A path is shown the way it was given: what is listed below `hdfs:///a` begins with `hdfs:///a`, what
//! is listed below `b` with `b`.

use std::cmp::Reverse;
use std::fs::Metadata;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod::jobs::input::paths_of;
use synod::jobs::input::pattern::{escaped, expand_braces, fixed_folders, is_pattern};
use synod::jobs::streaming::locations::Locations;

use crate::cli::dates::Date;

/// A file or folder, and how it is called.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    /// Where it is.
    pub path: PathBuf,
    /// As the caller would name it.
    pub shown: String,
}

impl Item {
    /// What is below a folder, by name.
    pub fn children(&self) -> io::Result<Vec<Item>> {
        let mut children = Vec::new();
        for entry in std::fs::read_dir(&self.path)? {
            let entry = entry?;
            let name = entry.file_name();
            let separator = if self.shown.ends_with('/') { "" } else { "/" };
            let shown = format!("{}{separator}{}", self.shown, name.to_string_lossy());
            children.push(Item { path: entry.path(), shown });
        }
        children.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(children)
    }

    /// What the system knows of it.
    pub fn metadata(&self) -> io::Result<Metadata> {
        self.path.metadata()
    }

    /// Bytes of all files in it.
    pub fn bytes(&self) -> io::Result<u64> {
        let metadata = self.metadata()?;
        if !metadata.is_dir() {
            return Ok(metadata.len());
        }
        self.children()?.iter().try_fold(0, |sum, child| Ok(sum + child.bytes()?))
    }

    /// How many files are in it; one if it is a file.
    pub fn files(&self) -> io::Result<u64> {
        if !self.path.symlink_metadata()?.is_dir() {
            return Ok(1);
        }
        self.children()?.iter().try_fold(0, |sum, child| Ok(sum + child.files()?))
    }

    /// The line of `-ls`.
    pub fn line(&self, look: &ListOptions) -> io::Result<String> {
        if look.only_names {
            return Ok(self.shown.clone());
        }
        let metadata = self.metadata()?;
        let (kind, copies, bytes) =
            if metadata.is_dir() { ('d', "-", 0) } else { ('-', "1", metadata.len()) };
        let time = u64::try_from(look.time(&metadata).0).unwrap_or(0);
        Ok(format!(
            "{kind}{}   {copies} {} {} {:>10} {} {}",
            rights(metadata.permissions().mode()),
            owner(metadata.uid()),
            owner(metadata.gid()),
            sized(bytes, look.short_sizes),
            Date::of(Duration::from_secs(time)).for_listing(),
            self.shown
        ))
    }
}

/// How things are listed: `-ls` and its options.
#[derive(Debug, Default)]
pub struct ListOptions {
    /// Nothing but names.
    pub only_names: bool,
    /// Sizes as in `1.5 K`.
    pub short_sizes: bool,
    /// The time of the last access, not that of the last change.
    pub access_time: bool,
    /// The latest first.
    pub by_time: bool,
    /// The largest first, unless by time.
    pub by_size: bool,
    /// The other way round.
    pub reversed: bool,
}

impl ListOptions {
    /// Seconds and nanoseconds.
    fn time(&self, of: &Metadata) -> (i64, i64) {
        match self.access_time {
            true => (of.atime(), of.atime_nsec()),
            false => (of.mtime(), of.mtime_nsec()),
        }
    }

    /// What is in a folder, which comes by name, in the order that was asked for.
    pub fn sorted(&self, mut items: Vec<Item>) -> io::Result<Vec<Item>> {
        if self.by_time || self.by_size {
            let keyed = items.into_iter().map(|item| {
                let metadata = item.metadata()?;
                let bytes = if metadata.is_dir() { 0 } else { metadata.len() };
                let time = self.time(&metadata);
                Ok((Reverse(if self.by_time { time } else { (bytes as i64, 0) }), item))
            });
            let mut keyed = keyed.collect::<io::Result<Vec<_>>>()?;
            keyed.sort_by_key(|(key, _)| *key);
            items = keyed.into_iter().map(|(_, item)| item).collect();
        }
        if self.reversed {
            items.reverse();
        }
        Ok(items)
    }
}

/// A number of bytes; `short` as Hadoop shortens it: `1.5 K`, with one digit behind the point if any.
pub fn sized(bytes: u64, short: bool) -> String {
    let (mut unit, mut letters) = (1u128, " KMGTPE".chars());
    let mut letter = letters.next();
    let bytes = u128::from(bytes);
    // What rounds up to the next unit is one of that.
    while short && (bytes * 10 + unit / 2) / unit >= 10_240 {
        (unit, letter) = (unit << 10, letters.next());
    }
    let tenths = (bytes * 10 + unit / 2) / unit;
    match letter {
        Some(letter) if unit > 1 && bytes.is_multiple_of(unit) => {
            format!("{} {letter}", tenths / 10)
        }
        Some(letter) if unit > 1 => format!("{}.{} {letter}", tenths / 10, tenths % 10),
        _ => bytes.to_string(),
    }
}

/// Names for the root; numbers for all others: who they are is not looked up.
fn owner(id: u32) -> String {
    if id == 0 { "root".to_owned() } else { id.to_string() }
}

fn rights(mode: u32) -> String {
    let letters = ['r', 'w', 'x'].iter().cycle();
    let bit = |(at, letter): (u32, &char)| if mode >> (8 - at) & 1 == 1 { *letter } else { '-' };
    (0..9).zip(letters).map(bit).collect()
}

/// What a word of a command names: one file, or all that fit its pattern. None if nothing is there.
pub fn named(word: &str, locations: &Locations) -> Result<Vec<Item>, String> {
    let path = locations.resolve(word).map_err(|error| error.to_string())?;
    let shown = word.to_owned();
    if path.symlink_metadata().is_ok() {
        return Ok(vec![Item { path, shown }]);
    }
    if !is_pattern(word) {
        return Ok(Vec::new());
    }
    // Of the folder that stands in the place of HDFS nothing is a pattern.
    let root = locations.hdfs_root.as_deref().map(|root| escaped(&root.to_string_lossy()));
    let locations = Locations { hdfs_root: root.map(PathBuf::from) };
    let mut items = Vec::new();
    for pattern in expand_braces(word).map_err(|why| format!("`{word}`: {why}"))? {
        let path = locations.resolve(&pattern).map_err(|error| error.to_string())?;
        let text = path.to_str().ok_or("the pattern is not valid UTF-8")?;
        for path in paths_of(text).map_err(|error| error.to_string())? {
            let shown = shown_below(&pattern, &path);
            items.push(Item { path, shown });
        }
    }
    Ok(items)
}

/// How a path is called that a pattern has found: as the pattern begins, up to its first special part.
fn shown_below(pattern: &str, path: &Path) -> String {
    let mut shown = fixed_folders(pattern);
    let parts = pattern.trim_end_matches('/').split('/').count() - shown.len();
    let names: Vec<String> = path.iter().map(|part| part.to_string_lossy().into_owned()).collect();
    shown.extend_from_slice(&names[names.len().saturating_sub(parts)..]);
    shown.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_pattern_finds_is_called_as_the_pattern_begins() {
        let shown = |pattern, path: &str| shown_below(pattern, Path::new(path));
        assert_eq!(shown("hdfs:///d/*/x", "/srv/d/a/x"), "hdfs:///d/a/x");
        assert_eq!(shown("*", "a"), "a");
        assert_eq!(shown("/a/b*", "/a/bc"), "/a/bc");
        assert_eq!(shown("/b*", "/bc"), "/bc");
        assert_eq!(shown(r"a\*/b\*", "a*/b*"), "a*/b*");
    }

    #[test]
    fn sizes_are_shortened_as_hadoop_does() {
        for (bytes, text) in [
            (0, "0"),
            (1023, "1023"),
            (1024, "1 K"),
            (1280, "1.3 K"),
            (1536, "1.5 K"),
            (3 << 20, "3 M"),
            ((1 << 20) - 1, "1.0 M"),
            (u64::MAX, "16.0 E"),
        ] {
            assert_eq!((sized(bytes, true), sized(bytes, false)), (text.into(), bytes.to_string()));
        }
    }

    #[test]
    fn rights_are_letters() {
        assert_eq!(rights(0o100_644), "rw-r--r--");
        assert_eq!(rights(0o755), "rwxr-xr-x");
        assert_eq!(rights(0), "---------");
    }

    #[test]
    fn patterns_and_names_find_items() {
        let place = tempfile::tempdir().unwrap();
        let root = place.path().join("root [1]");
        std::fs::create_dir_all(root.join("d/e")).unwrap();
        std::fs::write(root.join("d/e/x"), "12345").unwrap();
        std::fs::write(root.join("d/x*"), "").unwrap();
        std::fs::write(root.join("d/x1"), "").unwrap();
        let locations = Locations { hdfs_root: Some(root) };
        let shown = |word: &str| -> Vec<String> {
            named(word, &locations).unwrap().into_iter().map(|item| item.shown).collect()
        };
        assert_eq!(shown("hdfs:///d/*/{x,y}"), ["hdfs:///d/e/x"]);
        assert_eq!(shown("hdfs:///d"), ["hdfs:///d"]);
        assert_eq!(shown(r"hdfs:///d/x\*"), ["hdfs:///d/x*"]);
        assert_eq!(shown("hdfs:///d/x?"), ["hdfs:///d/x*", "hdfs:///d/x1"]);
        assert!(shown("hdfs:///none").is_empty());
        let folder = &named("hdfs:///d", &locations).unwrap()[0];
        assert_eq!(folder.bytes().unwrap(), 5);
        assert_eq!(folder.children().unwrap()[0].shown, "hdfs:///d/e");
        assert!(folder.line(&ListOptions::default()).unwrap().starts_with('d'));
    }
}
