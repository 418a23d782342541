//! Notices printed once at submission, about deprecated arguments and those that have no effect.

use super::Arguments;
use super::options::OPTIONS;
use crate::streaming::properties::Properties;
use crate::streaming::properties::known::{not_interpreted, without_effect};

/// Names in one notice. A file of a whole cluster's properties has hundreds.
const MAX_NAMES: usize = 20;

/// Options that are accepted and always ignored.
const IGNORED_OPTIONS: &[&str] = &["debug", "dfs", "fs", "jt", "tokenCacheFile"];

/// Options that name a debug script, which Hadoop runs after a task's last attempt has failed.
const DEBUG_OPTIONS: &[&str] = &["mapdebug", "reducedebug"];
const DEBUG_PROPERTIES: &[&str] = &["mapreduce.map.debug.script", "mapreduce.reduce.debug.script"];

/// Priority has no effect on a local job.
const PRIORITY: &str = "mapreduce.job.priority";

/// The notices, a sentence each.
pub fn notices(arguments: &Arguments, properties: &Properties) -> Vec<String> {
    let mut notices = arguments.warnings.clone();
    let mut idle: Vec<&str> = OPTIONS
        .iter()
        .map(|option| option.name)
        .filter(|name| IGNORED_OPTIONS.contains(name) && arguments.has(name))
        .collect();
    // On a cluster the job goes on without its submitter; here it is part of this process.
    if arguments.has("background") && !arguments.has("endpoints") {
        idle.push("background");
    }
    if !idle.is_empty() {
        notices.push(format!("options that have no effect here: -{}", idle.join(", -")));
    }
    notices.extend(about_debug_scripts(arguments, properties));
    if arguments.has("libjars") {
        notices.push(
            "-libjars: these files are shipped to tasks as with -files; Synod does not run Java"
                .into(),
        );
    }
    let mut without_effect = without_effect(properties);
    without_effect.retain(|name| !DEBUG_PROPERTIES.contains(name));
    if properties.raw(PRIORITY).is_some() && !arguments.has("endpoints") {
        without_effect.push(PRIORITY);
    }
    let named = [
        ("properties that have no effect here", without_effect),
        ("properties that Synod does not interpret", not_interpreted(properties)),
    ];
    for (what, names) in named {
        if !names.is_empty() {
            notices.push(format!("{what}: {}", listed(&names)));
        }
    }
    notices
}

/// Debug scripts read a task's stdout, stderr and syslog files, which do not exist here.
fn about_debug_scripts(arguments: &Arguments, properties: &Properties) -> Option<String> {
    let options = DEBUG_OPTIONS.iter().filter(|name| arguments.has(name));
    let asked = options.map(|name| format!("-{name}"));
    let set = DEBUG_PROPERTIES.iter().filter(|name| properties.raw(name).is_some());
    let asked: Vec<String> = asked.chain(set.map(|name| (*name).to_owned())).collect();
    let how = if arguments.has("endpoints") {
        "`synod jobs logs` shows the logs of failed attempts"
    } else {
        "--only-maps runs a single map task for debugging"
    };
    (!asked.is_empty()).then(|| {
        format!(
            "debug scripts are not run ({}): the error message of a failed task includes the last \
             lines of its stderr, and {how}",
            asked.join(", ")
        )
    })
}

/// The first of the names, and how many more there are.
fn listed(names: &[&str]) -> String {
    let first = names.iter().take(MAX_NAMES).copied().collect::<Vec<_>>().join(", ");
    match names.len().checked_sub(MAX_NAMES) {
        None | Some(0) => first,
        Some(more) => format!("{first} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(line: &str, pairs: &[(&str, &str)]) -> Vec<String> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let mut properties = Properties::new();
        for (name, value) in pairs {
            properties.set(name, *value);
        }
        notices(&Arguments::parse(&words).unwrap(), &properties)
    }

    #[test]
    fn what_does_nothing_is_named_once_under_its_present_name() {
        let line = "-fs x -libjars a.jar -mapdebug a -mapdebug b -background -input in";
        let pairs = [
            ("mapred.map.tasks", "7"),
            ("io.sort.factor", "7"),
            ("io.sort.mb", "200"),
            ("mapred.job.priority", "HIGH"),
            ("mapreduce.map.speculative", "false"),
            ("mapreduce.job.reduces", "2"),
            ("my.own", "x"),
        ];
        assert_eq!(
            of(line, &pairs),
            [
                "options that have no effect here: -fs, -background",
                "debug scripts are not run (-mapdebug): the error message of a failed task \
                 includes the last lines of its stderr, and --only-maps runs a single map task for \
                 debugging",
                "-libjars: these files are shipped to tasks as with -files; Synod does not run \
                 Java",
                "properties that have no effect here: mapreduce.task.io.sort.factor, mapreduce.task.io.sort.mb, \
                 mapreduce.job.priority",
                "properties that Synod does not interpret: my.own",
            ]
        );
        let pairs = [("mapreduce.job.priority", "HIGH")];
        assert!(of("--endpoints a:1 -background", &pairs).is_empty());
        assert!(of("-input in", &[("mapreduce.job.reduces", "2")]).is_empty());
    }

    #[test]
    fn debug_scripts_are_said_not_to_run_however_they_are_named() {
        let pairs = [("mapred.reduce.task.debug.script", "./d.sh")];
        let message = of("--endpoints a:1 -mapdebug a -reducedebug b", &pairs);
        assert_eq!(message.len(), 1, "{message:?}");
        let names = "(-mapdebug, -reducedebug, mapreduce.reduce.debug.script)";
        assert!(
            message[0].contains(names) && message[0].contains("`synod jobs logs`"),
            "{message:?}"
        );
    }

    #[test]
    fn long_lists_are_cut() {
        let names: Vec<String> = (0..25).map(|number| format!("my.{number:02}")).collect();
        let pairs: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
        let notices = of("", &pairs);
        assert!(notices[0].ends_with("my.18, my.19 and 5 more"), "{notices:?}");
    }
}
