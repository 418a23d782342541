//! Arranges the root directory of a strictly confined command. It has only what the plan shares, so
//! everything else is absent, including sockets.
//!
//! A Landlock grant also covers the mounts below its directory. A shared path below the command's private
//! `/tmp` would therefore get all rights. It is mounted below [`RELOCATED`] instead, and linked into place.
//! Only a shared directory directly in `/tmp` stays where it is, because `find`, `tar` and `cp` would not
//! follow the link. That `/tmp` then gets no more rights than the directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::Mount;

/// A directory of the machine of which the command gets a private replacement.
pub(super) struct Replacement {
    pub path: PathBuf,
    /// The attempt's directory that holds the files. `None` keeps them in memory.
    pub backing: Option<PathBuf>,
}

/// The writable directories of the machine that lie directly in this one.
pub(super) fn shared_entries<'a>(
    shared: &'a BTreeMap<PathBuf, Mount>,
    directory: &'a Path,
) -> impl Iterator<Item = &'a PathBuf> {
    let is_entry = move |path: &&PathBuf| path.parent() == Some(directory);
    shared.keys().filter(is_entry).filter(|path| matches!(shared[*path], Mount::Writable(_)))
}

/// `shared` has the machine's resolved paths. The result has the command's.
pub(super) fn arrange(
    shared: &BTreeMap<PathBuf, Mount>,
    replacements: &[Replacement],
) -> BTreeMap<PathBuf, Mount> {
    let place_of = |path: &Path| {
        let is_replaced = replacements.iter().any(|private| {
            path.starts_with(&private.path)
                && !shared_entries(shared, &private.path).any(|entry| path.starts_with(entry))
        });
        match path.strip_prefix("/") {
            Ok(relative) if is_replaced => Path::new(RELOCATED).join(relative),
            _ => path.to_owned(),
        }
    };
    let mut root = BTreeMap::new();
    for (path, mount) in shared {
        let place = place_of(path);
        let is_covered = place.ancestors().any(|parent| {
            matches!(root.get(parent), Some(Mount::ReadOnly(_) | Mount::Writable(_)))
        });
        if !is_covered || matches!(mount, Mount::Writable(_)) {
            root.insert(place, mount.clone());
        }
    }
    root.insert("/".into(), Mount::Hidden);
    for Replacement { path, backing } in replacements {
        root.insert(path.clone(), backing.clone().map_or(Mount::Memory, Mount::Writable));
        for name in shared.keys().filter_map(|below| below.strip_prefix(path).ok()?.iter().next()) {
            let entry = path.join(name);
            root.entry(entry.clone()).or_insert_with(|| Mount::Link(place_of(&entry)));
        }
    }
    root
}

const RELOCATED: &str = "/.shared";
