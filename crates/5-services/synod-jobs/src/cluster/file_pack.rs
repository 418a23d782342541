//! Ships a job's files to the workers, like Hadoop's distributed cache.
//!
//! The submitter builds a tar file, the pack: `files/NAME` is a file or folder, and `archives/NAME/FILE` is
//! an unmodified archive whose file name gives its format. NAME is the name that tasks see. The pack is
//! stored in chunks next to the job's records (`names.rs`), and the spec holds its length and SHA-256. All
//! nodes thus run the same bytes even if the originals change, and only the submitter needs access to them.
//! Unpacked files are read-only and executable by everyone.

use crate::error::JobError;
use crate::streaming::child::archive::{self, UnpackLimits};
use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

pub use crate::own_files::{CacheFile, FilePack, PIECE_BYTES, PackVerifier};

#[doc(hidden)]
pub use crate::deprecated::cluster_file_pack::*;

/// Longest pack. It passes through the store's log and is copied to each of its nodes.
pub const MAX_PACK_BYTES: u64 = 64 << 20;
/// The nesting limit for folders, which also detects symbolic link cycles. The OS follows up to forty
/// links.
const MAX_DEPTH: u32 = 32;

/// Builds a pack from the current contents of these files.
pub fn pack(files: &[CacheFile]) -> Result<Vec<u8>, JobError> {
    let mut packer = Packer { tar: tar::Builder::new(Vec::new()) };
    for CacheFile { name, path, is_archive } in files {
        let found = stat(path)?;
        match (is_archive, path.file_name().and_then(|name| name.to_str())) {
            (true, Some(file)) if found.is_file() => {
                packer.file(&format!("archives/{name}/{file}"), path, &found)?;
            }
            (true, _) => {
                return bad(path, "cannot be used as an archive: it is not a regular file");
            }
            (false, _) => packer.any(&format!("files/{name}"), path, &found, 0)?,
        }
    }
    packer.tar.into_inner().map_err(|error| JobError::io("archive", Path::new("files"), error))
}

fn bad<T>(path: &Path, what: &str) -> Result<T, JobError> {
    Err(JobError::BadSpec { what: format!("job file {} {what}", path.display()) })
}

fn stat(path: &Path) -> Result<Metadata, JobError> {
    match fs::metadata(path) {
        Ok(found) => Ok(found),
        Err(error) if error.kind() == io::ErrorKind::NotFound => bad(path, "does not exist"),
        Err(error) => Err(JobError::io("examine", path, error)),
    }
}

struct Packer {
    tar: tar::Builder<Vec<u8>>,
}

impl Packer {
    fn any(
        &mut self,
        name: &str,
        path: &Path,
        found: &Metadata,
        depth: u32,
    ) -> Result<(), JobError> {
        if found.is_file() {
            return self.file(name, path, found);
        }
        if !found.is_dir() {
            return bad(path, "is neither a regular file nor a directory");
        }
        if depth >= MAX_DEPTH {
            return bad(path, "is nested too deeply: check for a symbolic link loop");
        }
        self.add(name, path, tar::EntryType::Directory, 0o755, &[])?;
        let listed = |error| JobError::io("list", path, error);
        let entries: Result<Vec<_>, _> = fs::read_dir(path).map_err(listed)?.collect();
        let mut paths: Vec<PathBuf> =
            entries.map_err(listed)?.iter().map(fs::DirEntry::path).collect();
        synod_base::sort::by(&mut paths, Ord::cmp);
        for path in paths {
            let Some(own) = path.file_name().and_then(|name| name.to_str()) else {
                return bad(&path, "has a name that is not valid UTF-8");
            };
            self.any(&format!("{name}/{own}"), &path, &stat(&path)?, depth + 1)?;
        }
        Ok(())
    }

    fn file(&mut self, name: &str, path: &Path, found: &Metadata) -> Result<(), JobError> {
        let room = MAX_PACK_BYTES.saturating_sub(self.tar.get_ref().len() as u64);
        if found.len() > room {
            return Err(too_large(path));
        }
        let file = File::open(path).map_err(|error| JobError::io("open", path, error))?;
        let mut content = Vec::new();
        // It may grow meanwhile.
        file.take(room + 1)
            .read_to_end(&mut content)
            .map_err(|error| JobError::io("read", path, error))?;
        let mode = if found.permissions().mode() & 0o111 == 0 { 0o644 } else { 0o755 };
        self.add(name, path, tar::EntryType::Regular, mode, &content)
    }

    fn add(
        &mut self,
        name: &str,
        path: &Path,
        kind: tar::EntryType,
        mode: u32,
        content: &[u8],
    ) -> Result<(), JobError> {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_mtime(0);
        header.set_size(content.len() as u64);
        let added = self.tar.append_data(&mut header, name, content);
        added.map_err(|error| JobError::io("archive", path, error))?;
        // A tar file ends with two more blocks.
        if self.tar.get_ref().len() as u64 + 1024 > MAX_PACK_BYTES {
            return Err(too_large(path));
        }
        Ok(())
    }
}

fn too_large(path: &Path) -> JobError {
    JobError::BadSpec {
        what: format!(
            "adding {} makes the job's files exceed the limit of {} MiB that can be sent to a \
             cluster: put large files on a path that all nodes can access and set -D {}=true",
            path.display(),
            MAX_PACK_BYTES >> 20,
            crate::streaming::settings::FILES_IN_PLACE,
        ),
    }
}

/// Extracts the verified pack `tar` into the empty folder `place`. Returns the path for each name that
/// tasks see.
pub fn unpack(tar: &Path, place: &Path) -> Result<BTreeMap<String, PathBuf>, JobError> {
    // The checksum was verified, so the error is local to this machine.
    archive::unpack_without_links(tar, place).map_err(|error| JobError::Task {
        message: error.to_string(),
        permanent: false,
        bad_record: None,
    })?;
    let mut found = BTreeMap::new();
    for path in entries_of(&place.join("files"))? {
        if !path.is_dir() {
            // Scripts then need no execute bit, and no task can modify a file that others use.
            let set = fs::set_permissions(&path, PermissionsExt::from_mode(0o555));
            set.map_err(|error| JobError::io("set permissions on", &path, error))?;
        }
        found.insert(name_of(&path), path);
    }
    for folder in entries_of(&place.join("archives"))? {
        let name = name_of(&folder);
        let unpacked = place.join("unpacked").join(&name);
        let made = fs::create_dir_all(&unpacked);
        made.map_err(|error| JobError::io("create", &unpacked, error))?;
        // A second archive would meet the links of the first.
        let Ok([packed]) = <[PathBuf; 1]>::try_from(entries_of(&folder)?) else {
            let message = format!("the job's files must have exactly one archive named {name}");
            return Err(JobError::Task { message, permanent: true, bad_record: None });
        };
        archive::unpack(&packed, &unpacked, &UnpackLimits::default())?;
        fs::remove_file(&packed).map_err(|error| JobError::io("remove", &packed, error))?;
        found.insert(name, unpacked);
    }
    Ok(found)
}

fn entries_of(folder: &Path) -> Result<Vec<PathBuf>, JobError> {
    let failed = |error| JobError::io("list", folder, error);
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(failed(error)),
    };
    entries.map(|entry| entry.map(|entry| entry.path())).collect::<Result<_, _>>().map_err(failed)
}

fn name_of(path: &Path) -> String {
    path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    fn own(path: &Path, name: &str, is_archive: bool) -> CacheFile {
        CacheFile { name: name.to_owned(), path: path.to_owned(), is_archive }
    }

    fn mode(path: &Path) -> u32 {
        path.metadata().unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn files_folders_and_archives_arrive_as_tasks_are_to_see_them() {
        let place = tempfile::tempdir().unwrap();
        let path = |name: &str| place.path().join(name);
        fs::write(path("script"), "#!/bin/sh\n").unwrap();
        let long = "long".repeat(40);
        fs::create_dir_all(path("side").join(&long).join("empty")).unwrap();
        fs::write(path("side").join(&long).join("x"), "deep").unwrap();
        symlink(path("script"), path("side/link")).unwrap();
        let mut archive = tar::Builder::new(File::create(path("a.tar")).unwrap());
        archive.append_path_with_name(path("script"), "inner/s").unwrap();
        archive.finish().unwrap();
        let files = [
            own(&path("script"), "s.sh", false),
            own(&path("side"), "dir", false),
            own(&path("a.tar"), "env", true),
        ];
        let bytes = pack(&files).unwrap();
        assert_eq!(pack(&files).unwrap(), bytes, "the same files are the same pack");
        fs::write(path("pack.tar"), &bytes).unwrap();
        fs::create_dir(path("there")).unwrap();
        let found = unpack(&path("pack.tar"), &path("there")).unwrap();
        assert_eq!(found.keys().collect::<Vec<_>>(), ["dir", "env", "s.sh"]);
        let read = |path: PathBuf| fs::read_to_string(path).unwrap();
        assert_eq!(read(found["s.sh"].clone()), "#!/bin/sh\n");
        assert_eq!(mode(&found["s.sh"]), 0o555);
        assert_eq!(read(found["dir"].join(&long).join("x")), "deep");
        assert_eq!(read(found["dir"].join("link")), "#!/bin/sh\n");
        assert!(found["dir"].join(&long).join("empty").is_dir());
        assert_eq!(read(found["env"].join("inner/s")), "#!/bin/sh\n");
    }

    #[test]
    fn a_pack_with_a_link_is_refused_before_the_worker_follows_it() {
        let place = tempfile::tempdir().unwrap();
        let path = |name: &str| place.path().join(name);
        fs::write(path("key"), "").unwrap();
        let before = mode(&path("key"));
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        let mut forged = tar::Builder::new(File::create(path("pack.tar")).unwrap());
        forged.append_link(&mut header, "files/script", path("key")).unwrap();
        forged.finish().unwrap();
        fs::create_dir(path("there")).unwrap();
        let error = unpack(&path("pack.tar"), &path("there")).unwrap_err();
        assert!(error.to_string().contains("symbolic link"), "{error}");
        assert_eq!(mode(&path("key")), before);
    }

    #[test]
    fn what_cannot_be_sent_is_refused_by_its_name() {
        let place = tempfile::tempdir().unwrap();
        let path = |name: &str| place.path().join(name);
        let refused = |file: CacheFile| {
            let error = pack(std::slice::from_ref(&file)).unwrap_err();
            assert!(error.is_permanent(), "{error}");
            error.to_string()
        };
        let missing = refused(own(&path("missing"), "m", false));
        assert!(missing.contains("/missing does not exist"), "{missing}");
        File::create(path("large")).unwrap().set_len(MAX_PACK_BYTES).unwrap();
        let large = refused(own(&path("large"), "l", false));
        assert!(large.contains("/large") && large.contains("64 MiB"), "{large}");
        assert!(large.contains("synod.streaming.files.in.place"), "{large}");
        fs::create_dir(path("round")).unwrap();
        symlink(path("round"), path("round/again")).unwrap();
        let round = refused(own(&path("round"), "r", false));
        assert!(round.contains("symbolic link loop"), "{round}");
        let archive = refused(own(&path("round"), "r", true));
        assert!(archive.contains("cannot be used as an archive"), "{archive}");
        let device = refused(own(Path::new("/dev/null"), "n", false));
        assert!(device.contains("neither"), "{device}");
    }

    #[test]
    fn another_pack_or_a_part_of_it_is_told_from_the_one_that_was_sent() {
        let pack: Vec<u8> = (0..PIECE_BYTES + 1).map(|at| at as u8).collect();
        let sent = FilePack::new("0f-1".parse().unwrap(), &pack);
        assert_eq!((sent.pieces, sent.bytes), (2, PIECE_BYTES as u64 + 1));
        assert_eq!(sent.key(1), "synod/job-files/0f-1/000001");
        let check = |pieces: &[&[u8]]| {
            let mut check = PackVerifier::default();
            pieces.iter().for_each(|piece| check.add(piece));
            check.is(&sent)
        };
        assert!(check(&[&pack[..PIECE_BYTES], &pack[PIECE_BYTES..]]));
        assert!(!check(&[&pack[..PIECE_BYTES]]));
        assert!(!check(&[&pack[..PIECE_BYTES], b"x"]));
    }
}
