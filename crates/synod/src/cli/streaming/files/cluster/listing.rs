//! Expands patterns, and lists the cluster's files in Hadoop's format.

use std::cmp::Reverse;
use std::io::{self, Write};
use std::time::Duration;

use futures_util::TryStreamExt;
use synod::files::List;
use synod::jobs::input::pattern::{Pattern, PatternError, expand_braces, is_pattern};

use super::{DIRECTORY_MARKER, Shell, error, path_in, url_of};
use crate::cli::Outcome;
use crate::cli::dates::Date;
use crate::cli::failure::Failure;
use crate::cli::files::names::Entry;
use crate::cli::streaming::files::print_usage;
use crate::cli::streaming::listing::sized;

impl Shell<'_> {
    /// What has this name, or else all that matches it.
    pub(super) async fn named(&self, word: &str) -> Result<Vec<Entry>, Failure> {
        let path = path_in(word)?;
        let mut found = Vec::from_iter(Entry::find(&self.files, path).await?);
        if !found.is_empty() || !is_pattern(path) {
            return Ok(found);
        }
        let invalid = |why: PatternError| error(word, &why.to_string());
        for pattern in expand_braces(path).map_err(invalid)? {
            let names = Vec::from_iter(pattern.split_terminator('/'));
            let (fixed, rest) =
                names.split_at(names.iter().take_while(|name| !is_pattern(name)).count());
            let mut level = Vec::from_iter(Entry::find(&self.files, &fixed.join("/")).await?);
            for name in rest {
                let name = Pattern::parse(name).map_err(invalid)?;
                for parent in std::mem::take(&mut level) {
                    level.extend(
                        self.children(&parent)
                            .await?
                            .into_iter()
                            .filter(|child| name.matches(child.name())),
                    );
                }
            }
            found.extend(
                level.into_iter().filter(|entry| !path.ends_with('/') || entry.file().is_err()),
            );
        }
        Ok(found)
    }

    pub(super) async fn existing(&self, word: &str) -> Result<Vec<Entry>, Failure> {
        let found = self.named(word).await?;
        if found.is_empty() { Err(error(word, "No such file or directory")) } else { Ok(found) }
    }

    pub(super) async fn children(&self, parent: &Entry) -> Result<Vec<Entry>, Failure> {
        let Entry::Directory(path) = parent else { return Ok(Vec::new()) };
        let mut all =
            self.files.pages(List::children(path)).map_ok(Entry::all_in).try_concat().await?;
        all.retain(|entry| entry.name() != DIRECTORY_MARKER);
        Ok(all)
    }

    pub(super) async fn list(&self, word: &str) -> Outcome {
        let (is_recursive, mut out) = (self.name == "lsr" || self.options.has("R"), io::stdout());
        for entry in self.existing(word).await? {
            if entry.file().is_ok() || self.options.has("d") {
                writeln!(out, "{}", self.line(&entry))?;
                continue;
            }
            let mut stack = self.last_child_first(&entry).await?;
            if !is_recursive && !stack.is_empty() && !self.options.has("C") {
                writeln!(out, "Found {} items", stack.len())?;
            }
            while let Some(child) = stack.pop() {
                writeln!(out, "{}", self.line(&child))?;
                if is_recursive {
                    stack.extend(self.last_child_first(&child).await?);
                }
            }
        }
        Ok(())
    }

    async fn last_child_first(&self, parent: &Entry) -> Result<Vec<Entry>, Failure> {
        let mut children = self.children(parent).await?;
        children.sort_by_key(|child| {
            Reverse(match child {
                Entry::File(file) if self.options.has("t") => file.modified_ms,
                Entry::File(file) if self.options.has("S") => file.size_bytes,
                _ => 0,
            })
        });
        if !self.options.has("r") {
            children.reverse();
        }
        Ok(children)
    }

    /// Files have no mode, owner or replica count of their own, but scripts count on these columns.
    fn line(&self, entry: &Entry) -> String {
        let (mode, size_bytes, modified_ms) = match entry {
            _ if self.options.has("C") => return url_of(entry),
            Entry::File(file) => ("-rw-rw-rw-", file.size_bytes, file.modified_ms),
            Entry::Directory(_) => ("drwxrwxrwx", 0, 0),
        };
        let (size, time) = (
            sized(size_bytes, self.options.has("h")),
            Date::of(Duration::from_millis(modified_ms)),
        );
        format!("{mode}   - - - {size:>10} {} {}", time.for_listing(), url_of(entry))
    }

    pub(super) async fn usage(&self, word: &str) -> Outcome {
        let mut rows = Vec::new();
        for entry in self.existing(word).await? {
            let is_summed = self.name == "dus" || self.options.has("s") || entry.file().is_ok();
            for item in if is_summed { vec![entry] } else { self.children(&entry).await? } {
                let size_bytes =
                    item.files(&self.files).await?.iter().map(|file| file.size_bytes).sum();
                let size = sized(size_bytes, self.options.has("h"));
                rows.push([size.clone(), size, url_of(&item)]);
            }
        }
        Ok(print_usage(rows, self.options.has("v"))?)
    }
}
