//! The file commands that copy and move.

use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};
use synod::jobs::streaming::locations::Locations;

use super::{Shell, remove};
use crate::cli::streaming::listing::Item;

impl Shell<'_> {
    /// The last argument, and the others.
    fn with_target(&self) -> io::Result<(PathBuf, &str, &[&str])> {
        match self.options.arguments.split_last() {
            Some((target, sources)) if !sources.is_empty() => {
                Ok((self.resolve(target)?, target, sources))
            }
            _ => Err(io::Error::other("specify a source and a destination")),
        }
    }

    /// Where a source goes: into a folder, or to the name itself.
    fn place(&self, target: &Path, source: &Path, several: bool) -> io::Result<PathBuf> {
        if target.is_dir() {
            return Ok(target.join(source.file_name().unwrap_or_default()));
        }
        if several {
            let what = format!("`{}': Not a directory", target.display());
            return Err(io::Error::other(what));
        }
        Ok(target.to_owned())
    }

    /// What all the words name.
    fn all_items(&self, words: &[&str]) -> io::Result<Vec<Item>> {
        let mut items = Vec::new();
        for word in words {
            items.append(&mut self.items(word)?);
        }
        Ok(items)
    }

    pub fn put(&self, moves: bool) -> io::Result<()> {
        let (target, shown, sources) = self.with_target()?;
        for source in sources {
            if *source == "-" {
                let mut file = self.create(&target)?;
                io::copy(&mut io::stdin().lock(), &mut file)?;
                continue;
            }
            // Sources are local, whatever the default file system is.
            let local = Locations::default().resolve(source);
            let local = local.map_err(|error| io::Error::other(error.to_string()))?;
            let place = self.place(&target, &local, sources.len() > 1)?;
            if let Err(error) = self.copy(&local, &place) {
                let shown = if error.kind() == io::ErrorKind::NotFound { source } else { shown };
                self.print_path_error(shown, &error);
            } else if moves {
                remove(&local)?;
            }
        }
        Ok(())
    }

    pub fn get(&self) -> io::Result<()> {
        let (_, target, sources) = self.with_target()?;
        let target = PathBuf::from(target.strip_prefix("file://").unwrap_or(target));
        let items = self.all_items(sources)?;
        for item in &items {
            let place = self.place(&target, &item.path, items.len() > 1)?;
            if let Err(error) = self.copy(&item.path, &place) {
                self.print_path_error(&item.shown, &error);
            }
        }
        Ok(())
    }

    /// Files one after the other, with `-nl` a line feed behind each. Nothing is written if something is
    /// missing.
    pub fn get_merged(&self) -> io::Result<()> {
        let (target, _, sources) = self.with_target()?;
        let mut files = Vec::new();
        for item in self.all_items(sources)? {
            let found = if item.metadata()?.is_dir() { item.children()? } else { vec![item] };
            files.extend(found.into_iter().filter(|file| file.path.is_file()));
        }
        if self.failed.get() {
            return Ok(());
        }
        let mut out = File::create(target)?;
        for file in &files {
            let bytes = io::copy(&mut File::open(&file.path)?, &mut out)?;
            if self.has("nl") && (bytes > 0 || !self.has("skip-empty-file")) {
                out.write_all(b"\n")?;
            }
        }
        Ok(())
    }

    pub fn move_or_copy(&self, moves: bool) -> io::Result<()> {
        let (target, shown, sources) = self.with_target()?;
        let items = self.all_items(sources)?;
        for item in &items {
            let place = self.place(&target, &item.path, items.len() > 1)?;
            let done = if moves {
                self.free(&place).and_then(|()| fs::rename(&item.path, &place))
            } else {
                self.copy(&item.path, &place)
            };
            if let Err(error) = done {
                self.print_path_error(shown, &error);
            }
        }
        Ok(())
    }

    /// Fails if something is at the place and need not go.
    fn free(&self, place: &Path) -> io::Result<()> {
        if place.symlink_metadata().is_ok() && !self.has("f") {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        Ok(())
    }

    fn create(&self, place: &Path) -> io::Result<File> {
        self.free(place)?;
        File::create(place)
    }

    fn copy(&self, source: &Path, place: &Path) -> io::Result<()> {
        let metadata = source.metadata()?;
        if metadata.is_dir() {
            fs::create_dir_all(place)?;
            for entry in fs::read_dir(source)? {
                let entry = entry?;
                self.copy(&entry.path(), &place.join(entry.file_name()))?;
            }
        } else {
            self.free(place)?;
            fs::copy(source, place)?;
        }
        if self.has("p") { preserve(&metadata, place) } else { Ok(()) }
    }
}

/// Gives a copy the owner, the rights and the times of what it was made of.
fn preserve(of: &Metadata, place: &Path) -> io::Result<()> {
    let now = place.metadata()?;
    if (now.uid(), now.gid()) != (of.uid(), of.gid()) {
        chown(place, Some(of.uid()), Some(of.gid()))?;
    }
    fs::set_permissions(place, of.permissions())?;
    let time = |tv_sec, tv_nsec| Timespec { tv_sec, tv_nsec };
    let times = Timestamps {
        last_access: time(of.atime(), of.atime_nsec()),
        last_modification: time(of.mtime(), of.mtime_nsec()),
    };
    Ok(utimensat(CWD, place, &times, AtFlags::empty())?)
}
