//! [`CommandRules`]: which commands a user may run, as the ACL rules `+get`, `-@dangerous` and so on.

use bytes::Bytes;

use super::categories::{self, UNSUPPORTED};
use super::{CONTAINER, Spec, named};

/// Lines of rules, all of which must allow a command. In a line, the last rule that matches decides.
/// Without a line, all commands are allowed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommandRules(pub Bytes);

impl CommandRules {
    /// As in Redis, a client can always log in as another user.
    #[must_use]
    pub fn allow(&self, spec: &Spec, first_argument: Option<&Bytes>) -> bool {
        let line_allows = |line: &[u8]| {
            let mut rules = line.rsplit(|byte| *byte == b' ').filter_map(<[u8]>::split_first);
            rules
                .find(|(sign, subject)| covers(**sign, subject, spec, first_argument))
                .is_some_and(|(sign, _)| *sign == b'+')
        };
        self.0.is_empty()
            || matches!(spec.name, "auth" | "hello" | "quit" | "reset")
            || self.0.split(|byte| *byte == b'\n').all(line_allows)
    }

    /// Appends a rule in lower case to each line, and drops the rules that it overrides.
    pub fn push(&mut self, rule: &[u8]) -> Result<(), &'static str> {
        let [sign @ (b'+' | b'-'), subject @ ..] = rule else { return Err(UNKNOWN) };
        match str::from_utf8(subject).ok().filter(|_| subject.iter().all(u8::is_ascii_graphic)) {
            Some(name) if is_subject(name) => {}
            Some(name) if *sign == b'+' => check_first_argument(name)?,
            _ => return Err(UNKNOWN),
        }
        let is_kept = |old: &&[u8]| {
            subject != b"@all" && !includes(subject, old.get(1..).unwrap_or_default())
        };
        let lines = self.text().split(|byte| *byte == b'\n').map(|line| {
            Vec::from_iter(line.split(|byte| *byte == b' ').filter(is_kept).chain([rule]))
                .join(&b' ')
        });
        let mut lines = Vec::from_iter(lines.filter(|line| line != ALL));
        lines.dedup();
        self.0 = lines.join(&b'\n').into();
        Ok(())
    }

    /// The rules as `ACL LIST` shows them.
    #[must_use]
    pub fn text(&self) -> &[u8] {
        if self.0.is_empty() { ALL } else { &self.0 }
    }

    /// Whether a rule depends on an argument, as `+select|0` does.
    #[must_use]
    pub fn has_first_argument(&self) -> bool {
        let text = String::from_utf8_lossy(&self.0);
        text.split_whitespace().any(|rule| !rule.get(1..).is_some_and(is_subject))
    }
}

/// Whether this names a command, or a category after `@`. Those of modules match nothing here.
fn is_subject(subject: &str) -> bool {
    let is_among = |names: &str| names.split_whitespace().any(|name| name == subject);
    match subject.strip_prefix('@') {
        Some(category) => {
            is_among(OTHER_CATEGORIES) || categories::bit(category.as_bytes()).is_some()
        }
        None => {
            let module = subject.split_once('.').map(|parts| parts.0);
            named(subject.as_bytes()).is_some()
                || is_among(UNSUPPORTED)
                || is_among(NEWER_COMMANDS)
                || module.is_some_and(|module| module != "synod" && !module.contains('|'))
        }
    }
}

fn check_first_argument(subject: &str) -> Result<(), &'static str> {
    let (command, argument) = subject.rsplit_once('|').ok_or(UNKNOWN)?;
    let is_container = named(command.as_bytes()).is_some_and(|spec| spec.is(CONTAINER));
    if !is_subject(command) || command.starts_with('@') || is_container || argument.is_empty() {
        Err(UNKNOWN)
    } else if command.contains('|') {
        Err("Allowing first-arg of a subcommand is not supported")
    } else {
        Ok(())
    }
}

fn covers(sign: u8, subject: &[u8], spec: &Spec, first_argument: Option<&Bytes>) -> bool {
    match subject {
        b"@all" => true,
        // An ACL from Redis does not name Synod's commands, so they are denied with what they resemble.
        b"flushall" if sign == b'-' && spec.controls_move() => true,
        [b'@', category @ ..] if sign == b'-' => spec.is_denied_with(category),
        [b'@', category @ ..] => spec.is_in(category),
        _ => match subject.strip_prefix(spec.name.as_bytes()) {
            Some([b'|', wanted @ ..]) => {
                first_argument.is_some_and(|word| word.eq_ignore_ascii_case(wanted))
            }
            _ => includes(subject, spec.name.as_bytes()),
        },
    }
}

/// Whether `name` is this command or one of its subcommands.
fn includes(command: &[u8], name: &[u8]) -> bool {
    matches!(name.strip_prefix(command), Some([] | [b'|', ..]))
}

synod_base::wire!(struct CommandRules { 0 });

const ALL: &[u8] = b"+@all";
const UNKNOWN: &str = "Unknown command or category name in ACL";
const OTHER_CATEGORIES: &str =
    "@all @array @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk";
/// Commands of Valkey 9 and Redis 8 that ACL files may name, whether or not Synod has them.
const NEWER_COMMANDS: &str = "
    client|import-source cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations
    cluster|migrateslots cluster|migration cluster|myshardid cluster|slot-stats cluster|syncslots
    clusterscan commandlog commandlog|get commandlog|help commandlog|len commandlog|reset digest
    hotkeys hotkeys|get hotkeys|help hotkeys|reset hotkeys|start hotkeys|stop script|show sflush
    trimslots xcfgset xidmprecord increx
    arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset
    arnext arop arring arscan arseek arset
    vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim";

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::commands::{all, category_names};

    /// Synod's own commands that these rules allow.
    fn own_commands(line: &str) -> Vec<&'static str> {
        let mut rules = CommandRules::default();
        line.split(' ').for_each(|rule| rules.push(rule.as_bytes()).unwrap());
        let allowed = all().iter().filter(|spec| rules.allow(spec, None)).map(|spec| spec.name);
        allowed.filter(|name| name.starts_with("synod.")).collect()
    }

    #[test]
    fn each_command_is_declared_once() {
        assert_eq!(BTreeSet::from_iter(all().iter().map(|spec| spec.name)).len(), all().len());
    }

    #[test]
    fn no_category_grants_a_command_of_synod() {
        let every = Vec::from_iter(category_names().map(|name| format!("+@{name}"))).join(" ");
        assert_eq!(own_commands(&format!("-@all {every} +flushall")), [""; 0]);
        assert_eq!(own_commands("-@all +synod.lock +@read"), ["synod.lock"]);
    }

    #[test]
    fn a_denial_from_redis_also_denies_the_commands_that_resemble_it() {
        for (line, allows_move, allows_lock) in [
            ("+@all", true, true),
            ("+@all -@dangerous", false, true),
            ("+@all -@admin", false, true),
            ("+@all -flushall", false, true),
            ("+@all -@write", false, false),
            ("+@all -@write -flushall +synod.move +synod.apply", true, false),
        ] {
            let allowed = own_commands(line);
            for name in ["synod.move|begin", "synod.move|freeze", "synod.apply"] {
                assert_eq!(allowed.contains(&name), allows_move, "{line}: {name}");
            }
            assert_eq!(allowed.contains(&"synod.lock"), allows_lock, "{line}");
        }
    }
}
