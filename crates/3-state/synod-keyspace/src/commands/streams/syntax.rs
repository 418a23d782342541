//! Option parsing and error replies shared by the stream commands.

use super::id::Id;
use crate::commands::args::Args;
use crate::error::{CommandError, Result};

/// A count that is no limit.
pub(super) const ALL: u64 = u64::MAX;

/// Takes one of these options, if a value follows it.
pub(super) fn option(args: &mut Args<'_>, names: &[&'static str]) -> Option<&'static str> {
    if args.rest.len() < 2 { None } else { args.one_of(names) }
}

/// What follows `IDS`: a count, and that many IDs.
pub(super) fn counted_ids(args: &mut Args<'_>) -> Result<Vec<Id>> {
    let count = args.at_least(1, "ERR Number of IDs must be a positive integer")?;
    let too_few = "ERR The `numids` parameter must match the number of arguments";
    args.some(count as usize).or(Err(too_few))?.iter().map(|word| Id::parse(word)).collect()
}

/// An error that quotes the client's words.
pub(super) fn error_from_parts(parts: &[&[u8]]) -> CommandError {
    CommandError::Reply(parts.concat().into())
}

pub(in crate::commands) fn bad_subcommand(args: &Args<'_>) -> CommandError {
    let start = b"ERR unknown subcommand or wrong number of arguments for '";
    error_from_parts(&[
        start,
        &args.words[1],
        b"'. Try ",
        &args.words[0].to_ascii_uppercase(),
        b" HELP.",
    ])
}

pub(super) fn no_group(key: &[u8], group: &[u8]) -> CommandError {
    error_from_parts(&[b"NOGROUP No such consumer group '", group, b"' for key name '", key, b"'"])
}

pub(super) fn no_key_or_group(key: &[u8], group: &[u8], end: &[u8]) -> CommandError {
    error_from_parts(&[b"NOGROUP No such key '", key, b"' or consumer group '", group, b"'", end])
}
