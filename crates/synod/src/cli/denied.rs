//! Adds the needed right to a bare `permission denied`. The server sends etcd's text, which names none, so
//! the right follows from the command. An error that already has advice is left as it is.

use std::ffi::OsString;

use clap::ArgMatches;
use clap::parser::ValueSource;

use super::failure::Failure;
use super::grammar;
use super::output::plain;

/// `arguments` are those of the command that has failed.
pub fn explain(failure: Failure, arguments: Vec<OsString>) -> Failure {
    match failure {
        Failure::Failed(line) if is_bare_denial(&line) => {
            let matches = grammar::command().try_get_matches_from(arguments).ok();
            let right = matches.as_ref().and_then(needed_right);
            let need = right.map_or(UNKNOWN_RIGHT.into(), |right| format!("this needs {right}"));
            Failure::Failed(format!("{line}; {}; {NEXT_STEP}", plain(&need)))
        }
        other => other,
    }
}

fn is_bare_denial(line: &str) -> bool {
    line == "permission denied" || line.ends_with("etcdserver: permission denied")
}

/// In the words of `synod roles grant`. `None` if the arguments alone do not determine it.
fn needed_right(matches: &ArgMatches) -> Option<String> {
    let (noun, own) = matches.subcommand()?;
    let (verb, own) = own.subcommand().unwrap_or(("", own));
    let text = |id: &str| own.try_get_one::<String>(id).ok().flatten();
    let on = |access: &str, kind: &str| Some(format!("{access} on {kind} {}", text(kind)?));
    let is_given = |id: &str| {
        own.ids().any(|known| known.as_str() == id)
            && own.value_source(id) == Some(ValueSource::CommandLine)
    };
    match (noun, verb) {
        ("get" | "watch", _) => Some("read on every key that it selects".into()),
        // These options read as well, or touch further keys.
        ("put" | "del", _) if ["prev", "fenced", "lease"].into_iter().any(is_given) => None,
        ("del", _) => Some("write on every key that it selects".into()),
        ("put", _) => on("write", "key"),
        ("tables", "get" | "scan") => on("read", "table"),
        ("tables", "put") => on("write", "table"),
        ("tables", "del") => on("readwrite", "table"),
        ("tables", "list") => Some("read on the key prefix synod/tables/".into()),
        ("tasks", "status") if text("queue").is_none() => {
            Some("the name of a queue, or read on the key prefix synod/tasks/".into())
        }
        ("tasks", "list" | "describe" | "status") => on("read", "queue"),
        ("tasks", "submit" | "cancel" | "retry") | ("work", _) => on("readwrite", "queue"),
        ("workflows", "list" | "describe" | "wait") => on("read", "queue"),
        ("workflows", _) => on("readwrite", "queue"),
        ("counters", "get") => Some(format!("read on key {}", text("name")?)),
        ("lock", _) => Some(format!("readwrite on the key prefix {}/", text("name")?)),
        ("jobs", "list") => {
            Some("a team's name in SYNOD_JOB_TEAM, or read on the key prefix synod/jobs/".into())
        }
        ("mesh", "status") => Some("read on the key prefix synod/mesh/".into()),
        ("services", "register") => Some(
            "readwrite on the service's keys and, for the tag gateway, write on key synod/gateway/routes"
                .into(),
        ),
        ("tables", "create" | "alter" | "delete" | "undelete" | "split" | "merge")
        | ("members", "add" | "remove" | "promote")
        | ("backups" | "snapshots" | "compact", _) => Some("the root role".into()),
        _ => None,
    }
}

const UNKNOWN_RIGHT: &str = "the node's audit log names what was denied";
const NEXT_STEP: &str = "see `synod users describe USER` and `synod roles grant --help`";

#[cfg(test)]
mod tests {
    use super::*;

    fn explained(error: &str, command: &str) -> String {
        let arguments = command.split(' ').map(OsString::from).collect();
        match explain(Failure::Failed(error.into()), arguments) {
            Failure::Failed(line) => line,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_denial_names_the_right_that_the_command_needs() {
        for (command, need) in [
            ("synod put a b", "needs write on key a;"),
            ("synod put a b --lease 7", UNKNOWN_RIGHT),
            ("synod table get t 1", "needs read on table t;"),
            ("synod tables scan t", "needs read on table t;"),
            ("synod tables rm t", "needs the root role;"),
            ("synod tasks submit q x", "needs readwrite on queue q;"),
            ("synod tasks status", "needs the name of a queue"),
            ("synod counters get c", "needs read on key c;"),
            ("synod lock l", "needs readwrite on the key prefix l/;"),
            ("synod mesh status", "needs read on the key prefix synod/mesh/;"),
            ("synod del a", "needs write on every key"),
            ("synod del a --prev", UNKNOWN_RIGHT),
            ("synod txn", UNKNOWN_RIGHT),
        ] {
            let line = explained("etcdserver: permission denied", command);
            assert!(line.starts_with("etcdserver: permission denied; "), "{line}");
            assert!(line.contains(need) && line.ends_with(NEXT_STEP), "{command}: {line}");
        }
    }

    #[test]
    fn other_errors_get_no_advice_about_roles() {
        for error in ["cannot open b: permission denied", "permission denied; this needs root"] {
            assert_eq!(explained(error, "synod backups create b"), error);
        }
    }
}
