//! `hadoop fs` on `synod://`, in the cluster that `SYNOD_ENDPOINTS` names.
//!
//! The cluster has no empty directories, so `-mkdir` writes a hidden file that `-ls` leaves out.

mod copies;
mod listing;

use std::io::{self, Write};
use std::path::PathBuf;

use synod::files::{FileInfo, Files, URL_PREFIX, directory_prefix};
use synod::jobs::streaming::files::decompressed;
use tokio::runtime::Handle;

use super::may_remove;
use super::options::Options;
use crate::cli::Outcome;
use crate::cli::backup::blocking;
use crate::cli::connect::block_on;
use crate::cli::failure::Failure;
use crate::cli::files::names::{Entry, path_of};
use crate::cli::files::{connect, transfer};
use crate::cli::output::plain;
use crate::cli::store_flags::ENDPOINTS_VARIABLE;
use crate::cli::streaming::follow::cluster;

struct Shell<'a> {
    name: &'a str,
    options: Options<'a>,
    files: Files,
}

pub fn run(name: &str, options: Options<'_>) -> Outcome {
    let is_unsupported = |option: &&str| {
        matches!((name, *option), ("test", "r" | "w") | ("mv", "f") | (_, "u"))
            || (*option == "p" && name != "mkdir")
    };
    if let Some(option) = options.given().find(is_unsupported) {
        return Err(Failure::WrongUse(format!(
            "fs -{name}: -{option} is not supported for synod://"
        )));
    }
    let endpoints = std::env::var(ENDPOINTS_VARIABLE).unwrap_or_else(|_| "127.0.0.1:2379".into());
    block_on(Box::pin(async {
        let shell = Shell { name, options, files: connect(&cluster(&endpoints)).await? };
        shell.reported(shell.run().await)
    }))
}

impl Shell<'_> {
    async fn run(&self) -> Outcome {
        match self.name {
            "put" | "copyFromLocal" | "moveFromLocal" => self.put().await,
            "get" | "copyToLocal" => self.get().await,
            "getmerge" => self.get_merged().await,
            "mv" | "cp" => self.move_or_copy().await,
            "ls" | "lsr" => self.for_each(async |word| self.list(word).await).await,
            "du" | "dus" => self.for_each(async |word| self.usage(word).await).await,
            "cat" | "text" => self.for_each(async |word| self.print(word).await).await,
            "rm" | "rmr" => self.for_each(async |word| self.remove(word).await).await,
            "mkdir" | "touchz" => self.for_each(async |word| self.create(word).await).await,
            "test" => self.for_each(async |word| self.test(word).await).await,
            _ => Err(Failure::WrongUse(format!("fs -{} is not supported for synod://", self.name))),
        }
    }

    /// Goes on after an argument has failed.
    async fn for_each(&self, act: impl AsyncFn(&str) -> Outcome) -> Outcome {
        let mut outcome = Ok(());
        for word in &self.options.arguments {
            outcome = outcome.and(self.reported(act(word).await));
        }
        outcome
    }

    fn reported(&self, outcome: Outcome) -> Outcome {
        let Err(Failure::Failed(why) | Failure::WrongUse(why)) = outcome else { return outcome };
        eprintln!("{}: {why}", self.name);
        Err(Failure::Code(1))
    }

    async fn print(&self, word: &str) -> Outcome {
        for entry in self.existing(word).await? {
            let file = entry.file().map_err(|_| error(&url_of(&entry), "Is a directory"))?;
            match self.name {
                "text" => self.print_decompressed(file).await?,
                _ => transfer::print(&self.files, file).await?,
            }
        }
        Ok(())
    }

    async fn print_decompressed(&self, file: &FileInfo) -> Outcome {
        let (reader, name) = (
            self.files.read(file, 0..u64::MAX).into_reader(Handle::current()),
            PathBuf::from(&file.path),
        );
        blocking(move || {
            Ok(io::copy(&mut decompressed(&name, reader)?, &mut io::stdout()).map(drop)?)
        })
        .await?
    }

    async fn remove(&self, word: &str) -> Outcome {
        let is_recursive = self.name == "rmr" || self.options.has("r") || self.options.has("R");
        let found =
            if self.options.has("f") { self.named(word).await } else { self.existing(word).await };
        for entry in found? {
            if self.options.has("safely")
                && !may_remove(entry.files(&self.files).await?.len() as u64)?
            {
                eprintln!("Delete aborted at user request.");
                continue;
            }
            entry.clone().remove(&self.files, is_recursive).await?;
            writeln!(io::stdout(), "Deleted {}", url_of(&entry))?;
        }
        Ok(())
    }

    async fn create(&self, word: &str) -> Outcome {
        let path = path_in(word)?;
        let new = match (self.name, Entry::find(&self.files, path).await?) {
            ("mkdir", None) => directory_prefix(path) + DIRECTORY_MARKER,
            ("mkdir", Some(Entry::Directory(_))) if self.options.has("p") => return Ok(()),
            ("mkdir", Some(_)) => return Err(error(word, "File exists")),
            (_, None | Some(Entry::File(FileInfo { size_bytes: 0, .. }))) => path.to_owned(),
            (_, Some(_)) => return Err(error(word, "Not a zero-length file")),
        };
        Ok(self.files.put(&new, b"").await.map(drop)?)
    }

    async fn test(&self, word: &str) -> Outcome {
        let holds = self.named(word).await?.first().is_some_and(|entry| {
            let size_bytes = entry.file().ok().map(|file| file.size_bytes);
            self.options.given().all(|flag| match flag {
                "d" => size_bytes.is_none(),
                "f" => size_bytes.is_some(),
                "z" => size_bytes == Some(0),
                "s" => size_bytes != Some(0),
                _ => flag == "e",
            })
        });
        if holds && self.options.given().next().is_some() { Ok(()) } else { Err(Failure::Code(1)) }
    }
}

fn path_in(url: &str) -> Result<&str, Failure> {
    match url.starts_with(URL_PREFIX) {
        true => path_of(url),
        false => Err(error(url, "expected a synod:// path; copy local files with -put and -get")),
    }
}

fn url_of(entry: &Entry) -> String {
    plain(&format!("{URL_PREFIX}{}", entry.path().trim_end_matches('/')))
}

fn error(word: &str, what: &str) -> Failure {
    Failure::Failed(format!("`{word}': {what}"))
}

const DIRECTORY_MARKER: &str = ".directory";
