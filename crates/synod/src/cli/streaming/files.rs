//! `hadoop fs`: the commands for files that launchers use, over the files of this machine.
//!
//! Messages and exit codes are Hadoop's: `ls: \`x': No such file or directory`, 1 if something went
//! wrong. A command goes on with its other arguments after one has failed. What each may be told is in
//! [`options`], those that copy and move are in `copies`. `cluster` serves `synod://`.

mod cluster;
mod copies;
mod options;

use std::fs::{self, File};
use std::io::{self, BufRead, Write};
use std::path::{Path, PathBuf};

use rustix::fs::Access;
use synod::jobs::streaming::files::open_text;
use synod::jobs::streaming::locations::Locations;

use super::listing::{Item, ListOptions, named, sized};
use crate::cli::Outcome;
use crate::cli::failure::Failure;
use crate::cli::streaming::run::locations;
use options::Options;

/// `-rm -safely` asks before it removes a folder of more files.
const SAFE_DELETE_MAX_FILES: u64 = 100;

/// `fs WORDS`.
pub fn run(words: &[String]) -> Outcome {
    // Generic options may stand in front.
    let mut words = words;
    while let [option, _, rest @ ..] = words
        && ["-D", "-fs", "-conf", "-jt"].contains(&option.as_str())
    {
        words = rest;
    }
    let Some((command, rest)) = words.split_first() else {
        return Err(Failure::WrongUse(format!("fs: missing command: {KNOWN}")));
    };
    let Some(name) = command.strip_prefix('-') else {
        return Err(Failure::WrongUse(format!("fs: command `{command}` must start with a hyphen")));
    };
    let unknown = || Failure::WrongUse(format!("fs: unsupported command -{name}: {KNOWN}"));
    let options = Options::read(name, rest).ok_or_else(unknown)?.map_err(Failure::WrongUse)?;
    if options.arguments.iter().any(|word| word.starts_with(synod::files::URL_PREFIX)) {
        return cluster::run(name, options);
    }
    let failed = std::cell::Cell::new(false);
    let shell = Shell { name, options, locations: locations(), failed };
    let done = match name {
        "ls" => shell.list(shell.has("R")),
        "lsr" => shell.list(true),
        "mkdir" => shell.make_folders(),
        "put" | "copyFromLocal" => shell.put(false),
        "moveFromLocal" => shell.put(true),
        "get" | "copyToLocal" => shell.get(),
        "getmerge" => shell.get_merged(),
        "cat" => shell.print(false),
        "text" => shell.print(true),
        "rm" => shell.remove(shell.has("r") || shell.has("R")),
        "rmr" => shell.remove(true),
        "test" => return shell.test(),
        "du" => shell.usage(shell.has("s")),
        "dus" => shell.usage(true),
        "touchz" => shell.touch(),
        "mv" => shell.move_or_copy(true),
        "cp" => shell.move_or_copy(false),
        _ => return Err(unknown()),
    };
    match done {
        Ok(()) if !shell.failed.get() => Ok(()),
        Ok(()) => Err(Failure::Code(1)),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => {
            eprintln!("{name}: {error}");
            Err(Failure::Code(1))
        }
    }
}

const KNOWN: &str = "supported commands are -ls, -lsr, -mkdir, -put, -copyFromLocal, \
                     -moveFromLocal, -get, -copyToLocal, -getmerge, -cat, -text, -rm, -rmr, \
                     -test, -du, -dus, -touchz, -mv, -cp";

struct Shell<'a> {
    name: &'a str,
    options: Options<'a>,
    locations: Locations,
    failed: std::cell::Cell<bool>,
}

impl Shell<'_> {
    fn has(&self, option: &str) -> bool {
        self.options.has(option)
    }

    /// The arguments, or this folder.
    fn arguments_or_here(&self) -> &[&str] {
        if self.options.arguments.is_empty() { &["."] } else { &self.options.arguments }
    }

    /// Says what is wrong with an argument, in Hadoop's words.
    fn print_error(&self, shown: &str, what: &str) {
        self.failed.set(true);
        eprintln!("{}: `{shown}': {what}", self.name);
    }

    fn print_path_error(&self, shown: &str, error: &io::Error) {
        let what = match error.kind() {
            io::ErrorKind::NotFound => "No such file or directory".to_owned(),
            io::ErrorKind::AlreadyExists => "File exists".to_owned(),
            io::ErrorKind::PermissionDenied => "Permission denied".to_owned(),
            _ => error.to_string(),
        };
        self.print_error(shown, &what);
    }

    fn resolve(&self, word: &str) -> io::Result<PathBuf> {
        self.locations.resolve(word).map_err(|error| io::Error::other(error.to_string()))
    }

    /// What an argument names; says so if that is nothing.
    fn items(&self, word: &str) -> io::Result<Vec<Item>> {
        let items = named(word, &self.locations).map_err(io::Error::other)?;
        if items.is_empty() {
            self.print_error(word, "No such file or directory");
        }
        Ok(items)
    }

    /// Does something with each thing that the words name.
    fn for_each(
        &self,
        words: &[&str],
        mut act: impl FnMut(&Item) -> io::Result<()>,
    ) -> io::Result<()> {
        for word in words {
            for item in self.items(word)? {
                match act(&item) {
                    Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Err(error),
                    Err(error) => self.print_path_error(&item.shown, &error),
                    Ok(()) => {}
                }
            }
        }
        Ok(())
    }

    fn list(&self, recursive: bool) -> io::Result<()> {
        let mut out = io::stdout().lock();
        let look = ListOptions {
            only_names: self.has("C"),
            short_sizes: self.has("h"),
            access_time: self.has("u"),
            by_time: self.has("t"),
            by_size: self.has("S"),
            reversed: self.has("r"),
        };
        self.for_each(self.arguments_or_here(), |item| {
            if !item.metadata()?.is_dir() || self.has("d") {
                return writeln!(out, "{}", item.line(&look)?);
            }
            if recursive {
                return list_below(item, &look, &mut out);
            }
            let children = look.sorted(item.children()?)?;
            if !children.is_empty() && !look.only_names {
                writeln!(out, "Found {} items", children.len())?;
            }
            for child in children {
                writeln!(out, "{}", child.line(&look)?)?;
            }
            Ok(())
        })
    }

    fn make_folders(&self) -> io::Result<()> {
        for word in &self.options.arguments {
            let path = self.resolve(word)?;
            let made =
                if self.has("p") { fs::create_dir_all(&path) } else { fs::create_dir(&path) };
            if let Err(error) = made {
                self.print_path_error(word, &error);
            }
        }
        Ok(())
    }

    fn print(&self, unpacked: bool) -> io::Result<()> {
        let mut out = io::stdout().lock();
        self.for_each(&self.options.arguments, |item| {
            if item.metadata()?.is_dir() {
                self.print_error(&item.shown, "Is a directory");
                return Ok(());
            }
            if unpacked {
                let mut content = open_text(&item.path).map_err(io::Error::other)?;
                io::copy(&mut content, &mut out)?;
            } else {
                io::copy(&mut File::open(&item.path)?, &mut out)?;
            }
            Ok(())
        })
    }

    fn remove(&self, with_folders: bool) -> io::Result<()> {
        for word in &self.options.arguments {
            let items = named(word, &self.locations).map_err(io::Error::other)?;
            if items.is_empty() && !self.has("f") {
                self.print_error(word, "No such file or directory");
            }
            for item in items {
                let is_folder = item.path.symlink_metadata()?.is_dir();
                let is_root = self.locations.hdfs_root.as_deref() == Some(item.path.as_path());
                if is_root || item.path == Path::new("/") {
                    self.print_error(&item.shown, "cannot remove the root directory");
                } else if is_folder && !with_folders {
                    self.print_error(&item.shown, "Is a directory");
                } else if self.has("safely") && !may_remove(item.files()?)? {
                    eprintln!("Delete aborted at user request.");
                } else if let Err(error) = remove(&item.path) {
                    self.print_path_error(&item.shown, &error);
                } else {
                    writeln!(io::stdout(), "Deleted {}", item.shown)?;
                }
            }
        }
        Ok(())
    }

    /// Says it by the exit code.
    fn test(&self) -> Outcome {
        let word = self.options.arguments.first().copied().unwrap_or_default();
        let items = named(word, &self.locations).map_err(Failure::Failed)?;
        let found = items.first().and_then(|item| Some((item, item.metadata().ok()?)));
        let holds = found.is_some_and(|(item, metadata)| {
            let may = |what| rustix::fs::access(&item.path, what).is_ok();
            self.options.given().all(|flag| match flag {
                "e" => true,
                "d" => metadata.is_dir(),
                "f" => metadata.is_file(),
                "z" => metadata.len() == 0 && metadata.is_file(),
                "s" => metadata.len() > 0,
                "r" => may(Access::READ_OK),
                "w" => may(Access::WRITE_OK),
                _ => false,
            })
        });
        if holds && self.options.given().next().is_some() { Ok(()) } else { Err(Failure::Code(1)) }
    }

    fn usage(&self, summed: bool) -> io::Result<()> {
        let mut rows: Vec<[String; 3]> = Vec::new();
        self.for_each(self.arguments_or_here(), |item| {
            let items = if item.metadata()?.is_dir() && !summed {
                item.children()?
            } else {
                vec![item.clone()]
            };
            for item in items {
                let bytes = sized(item.bytes()?, self.has("h"));
                rows.push([bytes.clone(), bytes, item.shown]);
            }
            Ok(())
        })?;
        print_usage(rows, self.has("v"))
    }

    fn touch(&self) -> io::Result<()> {
        for word in &self.options.arguments {
            let path = self.resolve(word)?;
            match path.metadata() {
                Ok(metadata) if metadata.len() > 0 || metadata.is_dir() => {
                    self.print_error(word, "Not a zero-length file");
                }
                _ => {
                    if let Err(error) = File::create(&path) {
                        self.print_path_error(word, &error);
                    }
                }
            }
        }
        Ok(())
    }
}

fn print_usage(mut rows: Vec<[String; 3]>, with_heading: bool) -> io::Result<()> {
    if with_heading {
        let names = ["SIZE", "DISK_SPACE_CONSUMED_WITH_ALL_REPLICAS", "FULL_PATH_NAME"];
        rows.insert(0, names.map(str::to_owned));
    }
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let (first, second) = (width(0), width(1));
    let mut out = io::stdout().lock();
    for [bytes, on_disk, name] in &rows {
        writeln!(out, "{bytes:first$}  {on_disk:second$}  {name}")?;
    }
    Ok(())
}

fn list_below(item: &Item, look: &ListOptions, out: &mut impl Write) -> io::Result<()> {
    for child in look.sorted(item.children()?)? {
        writeln!(out, "{}", child.line(look)?)?;
        if child.path.symlink_metadata()?.is_dir() {
            list_below(&child, look, out)?;
        }
    }
    Ok(())
}

/// Whether something may be removed: a folder of many files only if whoever is there says so.
fn may_remove(files: u64) -> io::Result<bool> {
    if files <= SAFE_DELETE_MAX_FILES {
        return Ok(true);
    }
    loop {
        eprint!("Proceed deleting {files} files? (Y or N) ");
        let mut answer = String::new();
        let is_over = io::Read::take(io::stdin().lock(), 1024).read_line(&mut answer)? == 0;
        match answer.trim().to_lowercase().as_str() {
            "y" | "yes" => return Ok(true),
            "n" | "no" => return Ok(false),
            _ if is_over => return Ok(false),
            other => eprintln!("Invalid input: {other}"),
        }
    }
}

fn remove(path: &Path) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
}
