//! Lets connection flags come before the command and between its words, as etcdctl's can.
//!
//! They are moved behind the last word of the command before clap parses them. Declaring them global would
//! add them to commands that connect to nothing, or that have their own `--key` or `--endpoints`.

use std::ffi::{OsStr, OsString};

use clap::{Arg, Args, Command};

use super::connect::Cluster;
use super::grammar;

/// Turns `synod --user u lease --timeout 1s list` into `synod leases list --user u --timeout 1s`.
pub fn after_command(arguments: Vec<OsString>) -> Vec<OsString> {
    let flags = Cluster::augment_args(Command::new("flags"));
    let flag_of = |argument: &OsStr| {
        let name = long_name(argument)?;
        flags.get_arguments().find(|flag| flag.get_long() == Some(name))
    };
    // The number of words that a flag takes, with its value.
    let length_of = |flag: &Arg, word: &OsStr| {
        1 + usize::from(
            flag.get_action().takes_values() && !word.as_encoded_bytes().contains(&b'='),
        )
    };
    let first_flag =
        arguments.iter().skip(1).find(|word| word.as_encoded_bytes().starts_with(b"-"));
    if first_flag.and_then(|word| flag_of(word)).is_none() {
        return arguments;
    }
    let mut name_at = 1;
    while let Some(word) = arguments.get(name_at)
        && let Some(flag) = flag_of(word)
    {
        name_at += length_of(flag, word);
    }
    let root = grammar::command_for(arguments.get(name_at));
    let mut command = &root;
    let (mut words, mut moved) = (arguments[..1].to_vec(), Vec::new());
    let mut rest = &arguments[1..];
    while let Some(word) = rest.first().filter(|_| command.has_subcommands()) {
        let mut length = 1;
        if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
            words.push(word.clone());
        } else if let Some(flag) = flag_of(word) {
            length = length_of(flag, word);
            let Some(written) = rest.get(..length) else { return arguments };
            // A command's own global flag is overridden by a later one only if it stays in place.
            let is_overridden = command.get_arguments().any(|own| own.get_id() == flag.get_id())
                && rest[length..].iter().any(|later| long_name(later) == flag.get_long());
            if is_overridden { &mut words } else { &mut moved }.extend_from_slice(written);
        } else {
            break;
        }
        rest = &rest[length..];
    }
    if command.has_subcommands() && command.get_arguments().next().is_none() {
        // The command is incomplete, and the flags would hide the help or the error that says so.
        moved.clear();
    }
    [&words[..], &moved[..], rest].concat()
}

/// `user` for `--user` and `--user=ann`.
fn long_name(argument: &OsStr) -> Option<&str> {
    let flag = argument.as_encoded_bytes().strip_prefix(b"--")?;
    std::str::from_utf8(flag.split(|byte| *byte == b'=').next()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reordered(line: &str) -> Vec<OsString> {
        after_command(line.split_whitespace().map(OsString::from).collect())
    }

    #[track_caller]
    fn parsed(line: &str) -> String {
        format!("{:?}", grammar::parse(reordered(line)).unwrap())
    }

    #[test]
    fn connection_flags_mean_the_same_in_every_position() {
        let flags = "--endpoints a:1,b:2 --insecure-skip-tls-verify --user=ann --password get";
        for line in [
            "tasks submit q x",
            "tasks status q",
            "lease grant 5",
            "counter add c -1",
            "alerts",
            "alerts rules add no leader",
            "table put t 1 x",
            "member list",
            "put k v",
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            let last = parsed(&format!("synod {line} {flags}"));
            assert!(last.contains(r#"["a:1", "b:2"]"#) && last.contains("ann"), "{last}");
            for at in 0..words.len() - usize::from(line.ends_with("leader")) {
                let (before, after) = (words[..at].join(" "), words[at..].join(" "));
                assert_eq!(parsed(&format!("synod {before} {flags} {after}")), last, "{line} {at}");
            }
        }
    }

    #[test]
    fn flags_that_require_each_other_can_be_apart() {
        let together = parsed("synod tasks status q --cert c --key k");
        assert_eq!(parsed("synod --cert c tasks status q --key k"), together);
        assert_eq!(parsed("synod tasks --key k status q --cert c"), together);
    }

    #[test]
    fn a_later_global_flag_overrides_an_earlier_one() {
        let overridden = parsed("synod alerts --endpoints a:1 list --endpoints b:2");
        assert_eq!(overridden, parsed("synod alerts list --endpoints b:2"));
    }

    #[test]
    fn the_arguments_of_a_child_command_stay_with_it() {
        let expected = "synod lock --user a l curl --user b".split(' ').collect::<Vec<_>>();
        assert_eq!(reordered("synod --user a lock l curl --user b"), expected);
    }
}
