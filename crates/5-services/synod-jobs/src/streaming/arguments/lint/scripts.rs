//! Checks a shipped script: how it starts, what it reads, and whether it is deterministic.
//!
//! The checks search for names outside comment lines. They miss what an imported module does, and a script
//! may mention a name without depending on it, so findings are only hints.

use super::shell;
use std::io;
use std::path::Path;

#[doc(hidden)]
pub use crate::deprecated::streaming_arguments_lint_scripts::*;

/// How much of a script is examined.
pub const MAX_SCRIPT_BYTES: u64 = 1 << 20;

/// The start and the mode of a shipped file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShippedFile {
    /// Its first bytes, [`MAX_SCRIPT_BYTES`] at most.
    pub first: Vec<u8>,
    /// Whether its mode lets anybody start it.
    pub may_execute: bool,
}

/// Reads the beginning of a shipped file.
pub type ReadShipped<'l> = dyn Fn(&Path) -> io::Result<ShippedFile> + 'l;

/// How a command uses a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScriptRole<'c> {
    /// It is the program.
    Program,
    /// It is an argument of this program, usually its interpreter.
    ArgumentOf(&'c str),
}

/// What a script is written in, as far as that is looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Language {
    Python,
    Perl,
    Ruby,
    Awk,
    Shell,
    Other,
}

/// The facts about the job that the checks need.
#[derive(Debug, Clone, Copy)]
pub struct LintContext<'b> {
    /// Names of all shipped files, for what a script may import.
    pub names: &'b [&'b str],
    /// There are archives, which may hold modules.
    pub archives: bool,
    /// `LC_ALL` selects bytewise collation.
    pub bytewise: bool,
    /// `PYTHONHASHSEED` is set.
    pub hash_seed: bool,
}

/// The findings for the script `name`.
pub fn lint_script(
    name: &str,
    place: ScriptRole<'_>,
    shipped: &ShippedFile,
    context: &LintContext<'_>,
) -> Vec<String> {
    let mut found = Vec::new();
    // These checks do not apply to a compiled program.
    if shipped.first.iter().take(1024).any(|&byte| byte == 0) {
        return found;
    }
    let text = String::from_utf8_lossy(&shipped.first);
    let first_line = text.lines().next().unwrap_or_default();
    let shebang = text.starts_with("#!").then_some(first_line);
    if place == ScriptRole::Program {
        lint_start(name, &text, shebang, shipped.may_execute, &mut found);
    }
    let language = Language::of(name, place, shebang);
    let code: String = code_lines(&text).collect::<Vec<_>>().join("\n");
    if language == Language::Shell {
        let commands = shell::commands(&code);
        if let Some(command) = shell::without_input(&commands) {
            found.push(format!(
                "{name}: {command} does not read all its input, and no other command in the script \
                 does"
            ));
        }
        if let Some(command) = shell::by_locale(&commands)
            && !context.bytewise
            && !shell::sets_byte_order(&code)
        {
            found.push(locale_warning(name, command));
        }
    } else if !language.reads_input(&code, shebang) && !imports_shipped(&code, name, context) {
        found.push(format!(
            "{name}: the script does not appear to read standard input, but must read all of it"
        ));
    }
    if let Some(what) = language.nondeterminism(&code, context) {
        found.push(format!(
            "{name}: {what} is not deterministic; a task that is retried or run speculatively must \
             produce the same output"
        ));
    }
    if let Some(what) = language.writes(&code)
        && !names_output_folder(&code)
    {
        found.push(format!(
            "{name}: {what} writes a file; only files that the winning attempt writes to \
             $mapreduce_task_output_dir are included in the output"
        ));
    }
    let to_errors = ["stderr", "STDERR", ">&2", "warn"];
    if code.contains("reporter:") && !to_errors.iter().any(|way| code.contains(way)) {
        found.push(format!("{name}: reporter: lines are only recognized on standard error"));
    }
    found
}

/// Whether it can be started by its name.
fn lint_start(
    name: &str,
    text: &str,
    shebang: Option<&str>,
    may_execute: bool,
    found: &mut Vec<String>,
) {
    let Some(shebang) = shebang else {
        found.push(format!(
            "{name}: cannot be executed without a #! line; add one, or put the interpreter before \
             the script name"
        ));
        return;
    };
    if text[shebang.len()..].starts_with("\r\n") {
        found.push(format!(
            "{name}: the script has Windows line endings, so its interpreter is looked up as \
             `..\\r` and not found"
        ));
    }
    let mut words = shebang[2..].split_whitespace();
    let interpreter = words.next().unwrap_or_default();
    let by_name = interpreter.ends_with("/env").then(|| words.find(|word| !word.starts_with('-')));
    match by_name.flatten() {
        Some(program) if !STANDARD_PROGRAMS.contains(&program) => {
            found.push(format!(
                "{name}: its #! line requires {program}; check that it is installed on every \
                 machine"
            ));
        }
        None if !["/bin/", "/usr/bin/"].iter().any(|folder| interpreter.starts_with(folder)) => {
            found.push(format!("{name}: its #! line requires {interpreter} on every machine"));
        }
        _ => {}
    }
    if !may_execute {
        found.push(format!(
            "{name}: the file is not executable; Synod and Hadoop make it executable for tasks, \
             but a shell pipeline (cat in | ./{name}) will fail"
        ));
    }
}

/// Without comments, as far as they have lines of their own.
fn code_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.trim_start().starts_with('#'))
}

/// A module that is shipped, too, may do what the script itself does not.
fn imports_shipped(code: &str, name: &str, context: &LintContext<'_>) -> bool {
    let imports = ["import", "require", "use ", "source"].iter().any(|word| code.contains(word));
    let others = context.names.iter().filter(|other| **other != name);
    let modules = others.filter_map(|other| other.split('.').next());
    let names_one = |module: &str| !module.is_empty() && code.contains(module);
    imports && (context.archives || modules.into_iter().any(names_one))
}

fn names_output_folder(code: &str) -> bool {
    ["task_output_dir", "work_output_dir"].iter().any(|name| code.contains(name))
}

impl Language {
    fn of(name: &str, place: ScriptRole<'_>, shebang: Option<&str>) -> Language {
        let interpreter = match place {
            ScriptRole::ArgumentOf(program) => program,
            ScriptRole::Program => shebang.unwrap_or_default(),
        };
        let last = interpreter.rsplit(['/', ' ']).next().unwrap_or_default();
        let by_interpreter = [
            ("python", Language::Python),
            ("pypy", Language::Python),
            ("perl", Language::Perl),
            ("ruby", Language::Ruby),
            ("awk", Language::Awk),
        ];
        let named = by_interpreter.iter().find(|(part, _)| interpreter.contains(part));
        if let Some((_, language)) = named {
            return *language;
        }
        if shell::SHELLS.contains(&last) {
            return Language::Shell;
        }
        match name.rsplit_once('.').map(|(_, end)| end) {
            Some("py") => Language::Python,
            Some("pl") => Language::Perl,
            Some("rb") => Language::Ruby,
            Some("awk") => Language::Awk,
            Some("sh") => Language::Shell,
            _ => Language::Other,
        }
    }

    /// Whether the code mentions standard input. An unknown language is assumed to read it.
    fn reads_input(self, code: &str, shebang: Option<&str>) -> bool {
        let any = |names: &[&str]| names.iter().any(|name| code.contains(name));
        match self {
            Language::Python => any(&[
                "stdin",
                "input(",
                "fileinput",
                "open(0",
                "fdopen(0",
                "os.read(0",
                "FileType",
                "mrjob",
                "MRJob",
                "subprocess",
                "exec",
            ]),
            Language::Perl => {
                let switches = shebang.unwrap_or_default();
                any(&["STDIN", "<>", "<<>>", "exec", "system"])
                    || switches.contains(" -n")
                    || switches.contains(" -p")
            }
            Language::Ruby => any(&["STDIN", "$stdin", "ARGF", "gets", "$<", "readlines", "exec"]),
            Language::Awk | Language::Shell | Language::Other => true,
        }
    }

    /// The first source of nondeterminism in the code.
    fn nondeterminism(self, code: &str, context: &LintContext<'_>) -> Option<&'static str> {
        let any = |names: &[&str]| names.iter().any(|name| code.contains(name));
        let seeded =
            any(&["seed(", "srand(", "Random("]) && !any(&["seed()", "srand()", "Random()"]);
        let by_seed: &[&'static str] = match self {
            Language::Python => &["random.", "shuffle(", "randint("],
            Language::Perl | Language::Ruby => &["rand(", "shuffle"],
            Language::Awk => &["rand("],
            Language::Shell | Language::Other => &[],
        };
        let always: &[&'static str] = match self {
            Language::Python => {
                &["urandom", "uuid1(", "uuid4(", "secrets.", "time.time(", "now(", "today("]
            }
            Language::Perl => &["time()", "localtime"],
            Language::Ruby => &["SecureRandom", "Time.now"],
            Language::Awk => &["srand()", "systime("],
            Language::Shell => &["$RANDOM", "shuf", "uuidgen", "$(date", "`date"],
            Language::Other => &[],
        };
        let by_seed = by_seed.iter().filter(|_| !seeded);
        let named = by_seed.chain(always).find(|name| has_word(code, name)).copied();
        let hash = self == Language::Python && !context.hash_seed && has_word(code, "hash(");
        named.or_else(|| hash.then_some("hash() of a string (without -cmdenv PYTHONHASHSEED=0)"))
    }

    /// What in the code makes a file.
    fn writes(self, code: &str) -> Option<&'static str> {
        let pattern = match self {
            Language::Python => r#"\bopen\([^()\n]*,\s*(?:mode\s*=\s*)?["'][wax]"#,
            Language::Perl => r#"\bopen[\s(][^;\n]*["']\s*>"#,
            Language::Ruby => r#"\bFile\.(?:open|new)[\s(][^)\n]*["'][wa]"#,
            Language::Shell => r"(?:^|[|;&]\s*|\n\s*)tee\s",
            Language::Awk | Language::Other => return None,
        };
        let is_there = regex::Regex::new(pattern).is_ok_and(|pattern| pattern.is_match(code));
        is_there.then_some(if self == Language::Shell { "tee" } else { "open" })
    }
}

/// Whether `name` stands in the code and is not the end of a longer word.
fn has_word(code: &str, name: &str) -> bool {
    let in_word = |before: char| before.is_ascii_alphanumeric() || before == '_';
    code.match_indices(name).any(|(at, _)| !code[..at].ends_with(in_word))
}

/// Programs that are scripts' interpreters or belong to every system.
pub(super) const STANDARD_PROGRAMS: &[&str] = &[
    "awk", "bash", "cat", "cut", "egrep", "env", "fgrep", "grep", "head", "perl", "python",
    "python3", "ruby", "sed", "sh", "sort", "tail", "tr", "uniq", "wc",
];

pub(super) fn locale_warning(place: &str, command: &str) -> String {
    format!(
        "{place}: {command} depends on the machine's locale, but keys arrive in byte order: use \
         -cmdenv LC_ALL=C"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look(name: &str, place: ScriptRole<'_>, text: &str) -> String {
        let shipped = ShippedFile { first: text.as_bytes().to_vec(), may_execute: true };
        let names = ["m.py", "helper.py", "m.sh", "m.rb", "m.pl", "m.awk", "m"];
        let context =
            LintContext { names: &names, archives: false, bytewise: false, hash_seed: false };
        lint_script(name, place, &shipped, &context).join("\n")
    }

    #[test]
    fn a_script_that_is_started_by_its_name_needs_a_line_that_says_by_what() {
        let body = "import sys\nfor line in sys.stdin: print(line)\n";
        let started = |first: &str| look("m.py", ScriptRole::Program, &format!("{first}{body}"));
        assert_eq!(started("#!/usr/bin/env python3\n"), "");
        assert_eq!(started("#!/usr/bin/python3 -u\n"), "");
        assert!(started("").contains("without a #! line"));
        assert!(started("# python\n").contains("without a #! line"));
        assert!(started("#!/usr/bin/env python3\r\n").contains("Windows"));
        assert!(started("#!/usr/bin/env julia\n").contains("julia; check that it is installed"));
        assert!(started("#!/home/me/venv/bin/python\n").contains("on every machine"));
        assert_eq!(look("m.py", ScriptRole::ArgumentOf("python3"), body), "");
        let first = format!("#!/usr/bin/env python3\n{body}").into_bytes();
        let context = LintContext { names: &[], archives: false, bytewise: true, hash_seed: false };
        let shipped = ShippedFile { first, may_execute: false };
        let found = lint_script("m.py", ScriptRole::Program, &shipped, &context);
        assert!(found.len() == 1 && found[0].contains("cat in | ./m.py"), "{found:?}");
        let compiled = ShippedFile { first: b"\x7fELF\0\0".to_vec(), may_execute: true };
        assert!(lint_script("m", ScriptRole::Program, &compiled, &context).is_empty());
    }

    #[test]
    fn a_script_is_to_read_its_input() {
        let python = |code: &str| look("m.py", ScriptRole::ArgumentOf("python3"), code);
        assert!(python("print('a')\n# sys.stdin\n").contains("standard input"));
        assert_eq!(python("import fileinput\nfor l in fileinput.input(): pass\n"), "");
        assert_eq!(python("import helper\nhelper.run()\n"), "");
        assert!(
            look("m.rb", ScriptRole::ArgumentOf("ruby"), "puts 1\n").contains("standard input")
        );
        assert_eq!(look("m.rb", ScriptRole::ArgumentOf("ruby"), "while line = gets; end\n"), "");
        assert_eq!(look("m.pl", ScriptRole::Program, "#!/usr/bin/perl -ne\nprint;\n"), "");
        assert!(look("m.pl", ScriptRole::Program, "#!/usr/bin/perl\nprint 1;\n").contains("input"));
        let shell = |code: &str| look("m.sh", ScriptRole::Program, &format!("#!/bin/sh\n{code}\n"));
        assert!(shell("echo begin").contains("echo does not read"));
        assert!(shell("date | head -n 1").contains("does not read"));
        for reads in ["cat", "echo begin; cat", "while read line; do echo $line; done", "$PROGRAM"]
        {
            assert_eq!(shell(reads), "", "{reads}");
        }
    }

    #[test]
    fn what_differs_from_run_to_run_is_named() {
        for (name, program, code, part) in [
            ("m.py", "python3", "import random\nprint(random.random(), input())", "random."),
            ("m.py", "python3", "print(time.time(), input())", "time.time("),
            ("m.py", "python3", "print(hash(input()) % 7)", "PYTHONHASHSEED"),
            ("m.rb", "ruby", "puts gets, rand(7)", "rand("),
            ("m.awk", "awk", "BEGIN { srand() } { print rand() }", "rand("),
            ("m.sh", "bash", "cat; echo $RANDOM", "$RANDOM"),
        ] {
            let found = look(name, ScriptRole::ArgumentOf(program), code);
            assert!(
                found.contains(part) && found.contains("must produce the same output"),
                "{code}: {found}"
            );
        }
        for code in [
            "random.seed(1)\nprint(random.random(), input())",
            "print(my_hash(input()))",
            "print(operand(input()))",
        ] {
            assert_eq!(look("m.py", ScriptRole::ArgumentOf("python3"), code), "", "{code}");
        }
    }

    #[test]
    fn files_beside_the_output_and_reports_are_looked_at() {
        let python = |code: &str| look("m.py", ScriptRole::ArgumentOf("python3"), code);
        let reads = "import sys, os\nfor line in sys.stdin: pass\n";
        for mode in ["open('x', 'w')", "open(name, mode=\"ab\")"] {
            let found = python(&format!("{reads}{mode}\n"));
            assert!(found.contains("$mapreduce_task_output_dir"), "{mode}: {found}");
        }
        let there = "open(os.environ['mapreduce_task_output_dir'] + '/x', 'w')\n";
        assert_eq!(python(&format!("{reads}{there}open('words.txt', 'r')\n")), "");
        let shell = look("m.sh", ScriptRole::ArgumentOf("sh"), "cat | tee copy");
        assert!(shell.contains("tee writes a file"), "{shell}");
        let report = "for line in iter(input, ''): print('reporter:counter:a,b,1'";
        assert!(python(&format!("{report})\n")).contains("only recognized on standard error"));
        assert_eq!(python(&format!("import sys\n{report}, file=sys.stderr)\n")), "");
    }

    #[test]
    fn the_order_of_a_sort_in_a_script_is_that_of_bytes_or_it_is_said() {
        let shell = |code: &str| look("m.sh", ScriptRole::ArgumentOf("sh"), code);
        assert!(shell("cut -f1 | sort | uniq -c").contains("LC_ALL=C"));
        assert_eq!(shell("export LC_ALL=C\nsort | uniq -c"), "");
        assert_eq!(shell("LC_ALL=C sort"), "");
        assert_eq!(shell("grep sort"), "");
    }
}
