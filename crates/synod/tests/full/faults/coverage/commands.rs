//! Every command of the binary has trials in `faults/operator`, or a stated reason why it needs none.
//!
//! The commands and their flags come from `docs/reference/commands.md`, which another test keeps current.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::{env, fs};

use synod_testkit::fixture;

/// Commands, and the trials in `faults::operator` that run them.
const TRIALS: &[(&str, &str)] = &[
    ("backups create, backups prune", "backups::commands"),
    (
        "backups restore",
        "copies::drill, copies::replacement, copies::full_disk, parts::restores::table, \
         parts::restores::topic, parts::restores::directory, parts::restores::keys, \
         parts::restores::queue, moments::restores, moments::damage::files",
    ),
    ("backups follow, backups promote", "moments::standby::follow_and_promote"),
    ("promote", "copies::drill, copies::copy_of_a_copy"),
    ("snapshots create", "moves::etcd::back"),
    ("restore", "snapshots::restore"),
    ("recover", "recovery::recover, recovery::recover_on_a_full_disk"),
    ("etcd", "recovery::force_new_cluster"),
    ("members remove", "lost_members::remove"),
    ("members move", "addresses::change"),
    ("teams delete", "teams::delete_and_create"),
    ("tables indexes create, tables indexes delete", "changes::indexes::commands"),
    ("give-up", "lost_members::give_up"),
    (
        "tables delete, tables undelete, topics delete, topics undelete",
        "parts::deletions::commands",
    ),
    ("move follow, move abandon", "moves::follow, moves::etcd::follow"),
    ("move back", "moves::back"),
    ("move finish", "moves::follow, moves::finish_flags::keep_writable_and_copy_users"),
    ("import redis", "moves::import::redis"),
    (
        "tables split, tables merge, tables alter, members drain, members place, rebalance, \
         consensus set, tasks partitions, tasks upgrade",
        "changes::partitions::commands",
    ),
    (
        "tables import, files put, files move, files delete, hadoop, compact, topics reset-offsets",
        "changes::contents::commands",
    ),
    (
        "sql shard, sql unshard, sql copy, sql plan, sql abort, sql restore-map",
        "changes::shards::commands",
    ),
];

/// Reasons, and the commands that need no trial for them. A command is followed by those of its flags that
/// start with one of the [`DESTRUCTIVE_FLAGS`], to state that the reason holds for them too.
const EXEMPTIONS: &[(&str, &str)] = &[
    (
        "it only reads the cluster's data",
        "get, watch, leases describe, leases list, tables list, tables describe, tables get, \
         tables scan, tables export, topics list, topics describe, topics consume, topics groups, \
         feeds list, feeds describe, files get, files list, sql status, sql explain, sites list, \
         move check, move verify, counters get, counters watch, counters wait, ids decode, \
         workflows list, workflows describe, workflows wait, \
         tasks status, tasks list, tasks describe, services list, services watch, gateway check, \
         gateway routes, gateway history, gateway certificates, gateway status, mesh rules list, \
         mesh status, xds bootstrap, xds status, jobs list, jobs describe, jobs wait, jobs logs, \
         users list, users describe, roles list, roles describe, auth status, access-keys list, \
         join-tokens list, status, health, doctor, alerts list, alerts rules list, members list, \
         can-stop, upgrade status, consensus status, quotas list, locate, backups list, \
         backups verify, backups lag, snapshots describe, tables indexes list, teams list",
    ),
    (
        "it only adds",
        "leases create, tables create, topics create, topics produce, feeds create, sql add-shard, \
         sites init, ids next, tasks submit, mesh grant, mesh identity, mesh init, jobs retry, \
         workflows start, workflows signal, \
         users create, roles create, roles grant, access-keys create, \
         access-keys import, certificates create, join-tokens create, members add, teams create",
    ),
    (
        "it is one atomic request on exactly what it names",
        "put, del, txn, leases delete, leases keep-alive, tables put, tables del, tables txn, \
         feeds delete, sql remove-shard, sql accept-loss, sites remove, counters add, \
         tasks cancel --force, tasks cron --remove, services register, services deregister, \
         services report, gateway apply --force, gateway rollback, mesh rules delete, \
         mesh rotate --revoke, jobs cancel, users delete, roles revoke, roles delete, \
         access-keys delete, join-tokens delete, alerts rules delete, alerts webhook delete, \
         workflows cancel --force, workflows retry --force, \
         members promote, upgrade finish, quotas delete",
    ),
    (
        "it only changes a setting or a state, and deletes nothing itself",
        "topics alter, topics defaults, sql set-url, sites link, tasks retry, tasks limit, \
         redis durability, sql snapshots, services drain, services resume, mesh allow, mesh deny, \
         users alter --remove-role --drop-old-password, auth enable, auth disable, \
         alerts rules create, alerts webhook set, alerts silence, quotas set, teams alter",
    ),
    (
        "it runs a server, or the user's program or job",
        "up, server, minio, sql demo, lock, elect, work, worker, services check, mesh proxy, run, \
         pipeline, streaming",
    ),
    ("it uses no cluster", "explain, ring, generate completions, generate man"),
];

const DESTRUCTIVE_FLAGS: &str =
    "--replace, --overwrite, --force, --yes, --purge, --discard, --drop, --remove, --revoke";

#[test]
fn every_command_has_a_trial_or_a_reason() {
    let page = fs::read_to_string(fixture("../../../docs/reference/commands.md")).unwrap();
    let problems = problems(&page);
    assert!(problems.is_empty(), "in {}:\n{}", file!(), problems.join("\n"));
}

#[test]
fn a_new_command_a_new_flag_and_a_removed_command_are_reported() {
    let page = fs::read_to_string(fixture("../../../docs/reference/commands.md")).unwrap();
    let changed = page
        .replace("## synod ring\n", "## synod wipe\n")
        .replace("## synod put\n", "## synod put\n| `-d`, `--discard-old` | |\n");
    let found = problems(&changed).join("\n");
    for expected in ["`wipe` is not listed", "`put` has", "`ring` is no command"] {
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn the_trials_of_the_commands_exist() {
    let listing = Command::new(env::current_exe().unwrap()).arg("--list").output().unwrap();
    let tests = String::from_utf8(listing.stdout).unwrap();
    let exists = |trial: &str| tests.contains(&format!("faults::operator::{trial}: test\n"));
    let trials = TRIALS.iter().flat_map(|(_, trials)| trials.split(", "));
    let missing = Vec::from_iter(trials.filter(|trial| !exists(trial)));
    assert!(missing.is_empty(), "{} names trials that do not exist: {missing:?}", file!());
}

/// Compares the two tables with the reference of commands.
fn problems(page: &str) -> Vec<String> {
    let tried = TRIALS.iter().flat_map(|(commands, _)| commands.split(", "));
    let exempt = EXEMPTIONS.iter().flat_map(|(_, commands)| commands.split(", "));
    let (mut unlisted, mut problems) = (destructive_flags(page), Vec::new());
    for (entry, has_trial) in
        tried.map(|entry| (entry, true)).chain(exempt.map(|entry| (entry, false)))
    {
        let (name, named_flags) = entry.split_at(entry.find(" --").unwrap_or(entry.len()));
        match unlisted.remove(name) {
            None => problems.push(format!("`{name}` is no command, or is listed twice: remove it")),
            Some(flags) if !has_trial && flags != named_flags.split_whitespace().collect() => {
                problems.push(format!(
                    "`{name}` has the destructive flags {flags:?}. Give it a trial, or list exactly \
                     these after its name if its exemption holds for them."
                ));
            }
            Some(_) => {}
        }
    }
    let reasons = Vec::from_iter(EXEMPTIONS.iter().map(|(reason, _)| *reason)).join("; ");
    problems.extend(unlisted.keys().map(|name| {
        format!(
            "`{name}` is not listed. If it restores, replaces, deletes, recovers or moves data, \
             write a trial in faults/operator, and add it to TRIALS. Add it to EXEMPTIONS only \
             if one of these holds: {reasons}."
        )
    }));
    problems
}

/// The commands without subcommands, each with its destructive flags.
fn destructive_flags(page: &str) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut commands = BTreeMap::new();
    for section in page.split("## synod ").skip(1) {
        let (name, text) = section.split_once('\n').unwrap();
        let cells = text.lines().filter_map(|row| row.strip_prefix("| ")?.split(" |").next());
        let words = cells.flat_map(|cell| cell.split(['`', ' ', '[']));
        let is_destructive =
            |word: &&str| DESTRUCTIVE_FLAGS.split(", ").any(|flag| word.starts_with(flag));
        commands.insert(name, words.filter(is_destructive).collect());
        // A group comes before its subcommands.
        if let Some((group, _)) = name.rsplit_once(' ') {
            commands.remove(group);
        }
    }
    commands
}
