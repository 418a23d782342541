//! The rules of the grammar, checked on every command.

use clap::Command;

use super::help::GROUPS;
use super::{COLLECTIONS, VERBS, command, command_for, singular_of};

/// Commands with subcommands that are not collections, and so are not plural.
const SUBSYSTEMS: &str = "auth, consensus, gateway, generate, import, mesh, move, redis, sql, \
    upgrade, xds, alerts webhook";

/// The verbs and commands that need no `--json`.
const NOT_REPORTS: &[&str] = &[
    // They change something.
    "create, alter, delete, add, remove, set, put, del, copy, move, import, grant, revoke, enable",
    "disable, retry, cancel, drain, resume, abort, txn, compact, restore, recover, give-up",
    "tasks submit, tasks limit, services register, services deregister, services report",
    "gateway apply, gateway rollback, tables split, tables merge, topics produce, import redis",
    "sql add-shard, sql set-url, sql remove-shard, sql accept-loss, sql restore-map, sql shard",
    "sql unshard, sites init, sites link, members promote, backups prune, alerts silence",
    "mesh allow, mesh deny, mesh init, mesh rotate, mesh identity, undelete, upgrade finish",
    "move follow, move finish, move back, move abandon, promote, sql snapshots, tasks upgrade",
    "workflows start, workflows signal",
    // They run a server or other programs.
    "up, server, etcd, minio, worker, work, lock, elect, streaming, hadoop, pipeline, sql demo",
    "services check, leases keep-alive, mesh proxy, backups follow",
    // Their output has a format of its own.
    "files get, tables export, ids next, xds bootstrap, explain, generate completions, generate man",
    "workflows wait",
];

/// These need neither `--if-not-exists` nor `--if-exists`: names are generated, or a repeat succeeds anyway.
/// Files have `--no-clobber`.
const UNCONDITIONAL: &str = "leases create, leases delete, backups create, snapshots create, \
    quotas delete, alerts rules create, alerts webhook delete, files delete, \
    access-keys create, access-keys delete, certificates create, join-tokens create, \
    join-tokens delete";

/// Fails with the paths of all commands for which `holds` is false.
#[track_caller]
fn check(rule: &str, holds: impl Fn(&str, &Command) -> bool) {
    let mut root = command().disable_help_subcommand(true);
    root.build();
    let (mut pending, mut broken) = (Vec::from_iter(root.get_subcommands()), Vec::new());
    while let Some(command) = pending.pop() {
        let path = command.get_bin_name().unwrap().strip_prefix("synod ").unwrap();
        if !holds(path, command) {
            broken.push(path);
        }
        pending.extend(command.get_subcommands());
    }
    assert!(broken.is_empty(), "{rule}: {broken:?}");
}

fn lists(list: &str, entry: &str) -> bool {
    list.split(", ").any(|own| own == entry)
}

fn has_flag(command: &Command, name: &str) -> bool {
    command.get_arguments().any(|flag| flag.get_long() == Some(name))
}

#[test]
fn collections_are_plural_and_answer_to_the_singular() {
    check("add it to COLLECTIONS or SUBSYSTEMS", |path, command| {
        let name = command.get_name();
        let has_singular = command.get_all_aliases().any(|alias| Some(alias) == singular_of(name));
        !command.has_subcommands()
            || lists(SUBSYSTEMS, path)
            || COLLECTIONS.contains(&name) && has_singular
    });
}

#[test]
fn synonyms_are_hidden_aliases_and_never_names() {
    check("use create, list, describe, alter or delete", |path, command| {
        !lists(
            "ls, show, info, inspect, update, edit, new, add, remove, rm, drop",
            command.get_name(),
        ) || lists("members add, members remove, sites remove, counters add", path)
    });
    check("aliases are hidden", |_, command| command.get_visible_aliases().next().is_none());
    check("a synonym leads to its verb", |_, parent| {
        let name_of = |word: &str| parent.find_subcommand(word).map(Command::get_name);
        let mut verbs = VERBS.iter().filter(|(verb, _)| name_of(verb) == Some(verb));
        verbs.all(|(verb, synonyms)| synonyms.iter().all(|word| name_of(word) == Some(verb)))
    });
}

#[test]
fn every_report_has_json() {
    check("add --json, or list it in NOT_REPORTS", |path, command| {
        let is_exempt = |list: &&str| lists(list, path) || lists(list, command.get_name());
        command.has_subcommands() || has_flag(command, "json") || NOT_REPORTS.iter().any(is_exempt)
    });
}

#[test]
fn creating_and_deleting_can_be_repeated() {
    check("add --if-not-exists or --if-exists", |path, command| match command.get_name() {
        _ if lists(UNCONDITIONAL, path) => true,
        "create" => has_flag(command, "if-not-exists"),
        "delete" => has_flag(command, "if-exists"),
        _ => true,
    });
}

#[test]
fn every_top_level_command_is_in_one_group_of_the_help() {
    let root = command();
    let mut names = Vec::from_iter(root.get_subcommands().map(Command::get_name));
    let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.split(' ')));
    names.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(names, grouped);
}

#[test]
fn the_help_uses_canonical_names() {
    let root = command();
    check("its help names an alias", |_, command| {
        command.clone().render_long_help().to_string().split("synod ").skip(1).all(|rest| {
            let mut parent = &root;
            for word in rest.split([' ', '`', '\n']) {
                match parent.find_subcommand(word) {
                    Some(child) if child.get_name() != word => return false,
                    Some(child) => parent = child,
                    None => break,
                }
            }
            true
        })
    });
}

#[test]
fn a_command_that_is_built_alone_equals_that_of_the_whole_tree() {
    let whole = command();
    for expected in whole.get_subcommands() {
        for word in expected.get_all_aliases().chain([expected.get_name()]) {
            let root = command_for(Some(&word.into()));
            // The whole tree also numbers its commands, to order them in its help.
            let text = |own: &Command| format!("{:?}", own.clone().display_order(0));
            assert!(root.find_subcommand(word).map(text) == Some(text(expected)), "{word}");
        }
        assert_eq!(command_for(Some(&expected.get_name().into())).get_subcommands().count(), 1);
    }
}
