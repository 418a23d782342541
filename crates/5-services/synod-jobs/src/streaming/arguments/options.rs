//! The options that there are: Hadoop's generic ones, those of Streaming, and Synod's own.

/// How many values an option takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arity {
    /// It is a switch.
    None,
    /// One, at each place where it stands.
    One,
    /// One or more.
    Many,
}

/// The origin of an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OptionKind {
    /// Common to all Hadoop commands; these come first.
    Generic,
    Streaming,
    /// Specific to Synod.
    Own,
}

/// The declaration of a command-line option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OptionInfo {
    /// Its name without hyphens.
    pub name: &'static str,
    pub kind: OptionKind,
    /// How many values it takes.
    pub arity: Arity,
    /// What its value is called in the help.
    pub value: &'static str,
    /// A line of help.
    pub help: &'static str,
    /// The replacement, if the option is deprecated.
    pub instead: Option<&'static str>,
}

const fn option(
    kind: OptionKind,
    arity: Arity,
    name: &'static str,
    value: &'static str,
    help: &'static str,
) -> OptionInfo {
    OptionInfo { name, kind, arity, value, help, instead: None }
}

const fn old(
    kind: OptionKind,
    arity: Arity,
    name: &'static str,
    value: &'static str,
    instead: &'static str,
) -> OptionInfo {
    OptionInfo { name, kind, arity, value, help: "", instead: Some(instead) }
}

use Arity::{Many, None as NoValue, One};
use OptionKind::{Generic, Own, Streaming};

/// All options, in the order of the help.
pub const OPTIONS: &[OptionInfo] = &[
    option(Streaming, Many, "input", "<path>..", "Input paths or patterns; can be repeated"),
    option(Streaming, One, "output", "<path>", "Output directory; must not exist yet"),
    option(Streaming, One, "mapper", "<cmd|class>", "Mapper; default: IdentityMapper"),
    option(Streaming, One, "combiner", "<cmd>", "Combiner for the output of each map task"),
    option(
        Streaming,
        One,
        "reducer",
        "<cmd|class>",
        "Reducer, NONE or aggregate; default: identity",
    ),
    option(
        Streaming,
        One,
        "numReduceTasks",
        "<n>",
        "Number of reduce tasks (part files); 0 for a map-only job",
    ),
    option(Streaming, One, "partitioner", "<class>", "Assigns each key to a reduce task"),
    option(Streaming, One, "inputformat", "<class>", "Record format of the input"),
    option(Streaming, One, "outputformat", "<class>", "Format of the output"),
    option(Streaming, One, "inputreader", "<spec>", "StreamXmlRecordReader,begin=..,end=.."),
    option(
        Streaming,
        One,
        "io",
        "<identifier>",
        "Data format of the pipes: text, rawbytes, typedbytes",
    ),
    option(Streaming, One, "cmdenv", "<n>=<v>", "Set an environment variable for the commands"),
    option(Streaming, NoValue, "lazyOutput", "", "Do not create empty part files"),
    option(Streaming, NoValue, "background", "", "Do not wait for the job (on a cluster)"),
    option(Streaming, NoValue, "verbose", "", "Print properties and task status messages"),
    option(Streaming, One, "mapdebug", "<cmd>", "Ignored; a failed task shows its stderr instead"),
    option(
        Streaming,
        One,
        "reducedebug",
        "<cmd>",
        "Ignored; a failed task shows its stderr instead",
    ),
    option(Streaming, NoValue, "debug", "", "Same as -verbose"),
    option(Streaming, NoValue, "info", "", "Print detailed help"),
    option(Streaming, NoValue, "help", "", "Print this help"),
    old(Streaming, Many, "file", "<file>..", "-files"),
    old(Streaming, Many, "cacheFile", "<uri>..", "-files"),
    old(Streaming, Many, "cacheArchive", "<uri>..", "-archives"),
    old(Streaming, One, "jobconf", "<n>=<v>", "-D"),
    old(Streaming, One, "dfs", "<uri>", "-fs"),
    old(Streaming, One, "additionalconfspec", "<file>", "-conf"),
    option(Generic, One, "D", "<property>=<value>", "Set a job property"),
    option(Generic, One, "conf", "<file>", "Read properties from a file"),
    option(
        Generic,
        One,
        "files",
        "<file>[#name],..",
        "Files to place in each task's working directory",
    ),
    option(
        Generic,
        One,
        "archives",
        "<file>[#name],..",
        "Archives to extract into each task's working directory",
    ),
    option(Generic, One, "libjars", "<file>,..", "Shipped as with -files; Synod does not run Java"),
    option(Generic, One, "fs", "<uri>", "Ignored"),
    option(Generic, One, "jt", "<host:port>", "Ignored"),
    option(Generic, One, "tokenCacheFile", "<file>", "Ignored"),
    option(Own, NoValue, "check", "", "Report portability problems without running the job"),
    option(Own, One, "endpoints", "<host:port>,..", "Run on the nodes of this cluster"),
    option(Own, One, "store", "<host:port>,..", "Cluster that holds the data of a local job"),
    option(Own, One, "staging", "<dir>", "Staging directory for kv, topic or s3 output"),
    option(Own, One, "on", "<engine>", "Run the job on an installed engine: hadoop, spark"),
    option(Own, NoValue, "json", "", "Print the job summary as JSON, like synod run --json"),
    option(Own, One, "slots", "<n>", "Number of concurrent tasks; default: one per core"),
    option(
        Own,
        One,
        "only-maps",
        "<n>,..",
        "Run only these map tasks, one at a time, for debugging",
    ),
    option(
        Own,
        One,
        "memory",
        "<size>",
        "Memory budget, such as 512M or 4G (minimum 1M); excess spills to disk",
    ),
    option(Own, One, "memory-mib", "<n>", "Same as --memory, in MiB"),
    option(Own, NoValue, "keep-compressed", "", "Read compressed files without decompressing them"),
    option(Own, NoValue, "no-sync", "", "Do not wait until part files are on stable storage"),
];

/// Looks up the option that an argument names, with its inline value if it has one.
pub fn find(word: &str) -> Option<(&'static OptionInfo, Option<&str>)> {
    let name = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
    let named = |name: &str| OPTIONS.iter().find(|option| option.name == name);
    if let Some(option) = named(name) {
        return Some((option, None));
    }
    if let Some((name, value)) = name.split_once('=')
        && let Some(option) = named(name)
        && option.kind != Streaming
        && option.arity != NoValue
    {
        return Some((option, Some(value)));
    }
    let property = word.strip_prefix("-D").filter(|rest| !rest.is_empty())?;
    named("D").map(|option| (option, Some(property)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_options_with_one_hyphen_or_two() {
        let found = |word| find(word).map(|(option, value)| (option.name, value));
        assert_eq!(found("-input"), Some(("input", None)));
        assert_eq!(found("--input"), Some(("input", None)));
        assert_eq!(found("-D"), Some(("D", None)));
        assert_eq!(found("-Da.b=c=d"), Some(("D", Some("a.b=c=d"))));
        assert_eq!(found("-files=a,b"), Some(("files", Some("a,b"))));
        for word in ["input", "-", "--", "-input=a", "-in", "-x", "", "-lazyOutput=true"] {
            assert_eq!(found(word), None, "{word}");
        }
    }

    #[test]
    fn names_are_unique() {
        let mut names: Vec<_> = OPTIONS.iter().map(|option| option.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), OPTIONS.len());
    }
}
