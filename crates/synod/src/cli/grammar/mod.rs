//! The grammar that all commands share: `synod NOUNS VERB [NAME]`.
//!
//! Commands declare only their canonical names. This file adds the singular of every plural and the synonyms
//! of every common verb as hidden aliases. `tests.rs` checks the rules on the whole tree.

mod help;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;

use std::ffi::OsString;

use clap::{Command, CommandFactory, FromArgMatches};

use super::{Cli, DEFINITIONS};

pub const HELP_WIDTH: usize = 100;

/// The tree of commands, with all aliases.
pub fn command() -> Command {
    with_aliases(Cli::command())
}

/// A tree with only the top-level command that `word` names, or the whole tree if it names none.
pub fn command_for(word: Option<&OsString>) -> Command {
    let word = word.and_then(|word| word.to_str());
    let is_named =
        |name: &str| word.is_some_and(|word| word == name || Some(word) == singular_alias_of(name));
    let Some((name, define)) = DEFINITIONS.iter().find(|(name, _)| is_named(name)) else {
        return command();
    };
    let root = Command::new("synod").max_term_width(HELP_WIDTH).subcommand_required(true);
    with_aliases(root.subcommand(define(Command::new(name))))
}

pub fn parse(arguments: Vec<OsString>) -> Result<Cli, clap::Error> {
    let mut root = command_for(arguments.get(1));
    // Laying out the help takes time, which an invocation that names a command can skip.
    if arguments.get(1).is_none_or(|word| root.find_subcommand(word).is_none()) {
        root = help::grouped(root);
    }
    let mut matches = root.try_get_matches_from_mut(arguments)?;
    Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut root))
}

fn with_aliases(parent: Command) -> Command {
    parent.mut_subcommands(|command| {
        let name = command.get_name();
        let synonyms = VERBS.iter().filter(|(verb, _)| *verb == name).flat_map(|(_, all)| *all);
        let mut aliases = Vec::from_iter(synonyms.copied().chain(singular_alias_of(name)));
        aliases.retain(|alias| command.get_all_aliases().all(|own| own != *alias));
        with_aliases(command.aliases(aliases))
    })
}

fn singular_alias_of(name: &str) -> Option<&'static str> {
    singular_of(COLLECTIONS.iter().find(|noun| **noun == name)?)
}

fn singular_of(noun: &str) -> Option<&str> {
    noun.strip_suffix(if noun.ends_with("xes") { "es" } else { "s" })
}

/// The common verbs and their synonyms. `del` is none: in `tables` it deletes a row, not the table.
const VERBS: [(&str, &[&str]); 5] = [
    ("list", &["ls"]),
    ("describe", &["show"]),
    ("alter", &["update"]),
    ("delete", &["remove", "rm"]),
    // For servers, which continue to exist outside the cluster.
    ("remove", &["delete", "rm"]),
];

const COLLECTIONS: &[&str] = &[
    "access-keys",
    "alerts",
    "backups",
    "certificates",
    "counters",
    "feeds",
    "files",
    "groups",
    "ids",
    "indexes",
    "jobs",
    "join-tokens",
    "leases",
    "members",
    "quotas",
    "roles",
    "rules",
    "services",
    "sites",
    "snapshots",
    "tables",
    "tasks",
    "teams",
    "topics",
    "users",
    "workflows",
];
