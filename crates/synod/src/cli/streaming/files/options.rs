//! The options of each file command.
//!
//! Each option is implemented, has no meaning for local files, or is rejected by name.

use std::collections::BTreeSet;

/// The options of a command.
struct Known {
    commands: &'static [&'static str],
    done: &'static [&'static str],
    /// About what does not exist here: checksums and replicas of blocks, a trash, snapshots, temporary files.
    idle: &'static [&'static str],
    /// The same with a value.
    idle_with_value: &'static [&'static str],
}

/// Copies here take one thread.
const THREADS: &[&str] = &["t", "q"];

const KNOWN: &[Known] = &[
    Known {
        commands: &["ls", "lsr"],
        done: &["C", "R", "S", "d", "h", "r", "t", "u"],
        idle: &[],
        idle_with_value: &[],
    },
    Known { commands: &["mkdir"], done: &["p"], idle: &[], idle_with_value: &[] },
    Known {
        commands: &["put", "copyFromLocal", "moveFromLocal"],
        done: &["f", "p"],
        idle: &["d", "l"],
        idle_with_value: THREADS,
    },
    Known {
        commands: &["get", "copyToLocal"],
        done: &["f", "p"],
        idle: &["ignoreCrc"],
        idle_with_value: THREADS,
    },
    Known { commands: &["cp"], done: &["f", "p"], idle: &["d"], idle_with_value: THREADS },
    Known { commands: &["mv"], done: &["f"], idle: &[], idle_with_value: &[] },
    Known {
        commands: &["getmerge"],
        done: &["nl", "skip-empty-file"],
        idle: &[],
        idle_with_value: &[],
    },
    Known { commands: &["cat", "text"], done: &[], idle: &["ignoreCrc"], idle_with_value: &[] },
    Known {
        commands: &["rm", "rmr"],
        done: &["R", "f", "r", "safely"],
        idle: &["skipTrash"],
        idle_with_value: &[],
    },
    Known {
        commands: &["test"],
        done: &["d", "e", "f", "r", "s", "w", "z"],
        idle: &[],
        idle_with_value: &[],
    },
    Known { commands: &["du", "dus"], done: &["h", "s", "v"], idle: &["x"], idle_with_value: &[] },
    Known { commands: &["touchz"], done: &[], idle: &[], idle_with_value: &[] },
];

/// What a command was told, and its arguments.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Options<'w> {
    given: BTreeSet<&'static str>,
    /// Files, folders and patterns.
    pub arguments: Vec<&'w str>,
}

impl<'w> Options<'w> {
    /// Reads the words behind the command; `None` if there is no such command.
    pub fn read(command: &str, words: &'w [String]) -> Option<Result<Options<'w>, String>> {
        let known = KNOWN.iter().find(|known| known.commands.contains(&command))?;
        Some(known.read(words).map_err(|option| known.refusal(command, option)))
    }

    /// Whether this option was given.
    pub fn has(&self, option: &str) -> bool {
        self.given.contains(option)
    }

    /// All that were given and do something.
    pub fn given(&self) -> impl Iterator<Item = &'static str> {
        self.given.iter().copied()
    }
}

impl Known {
    /// Options stand before the arguments; those with longer names are taken from among them, too. The error
    /// is the one that is not known.
    fn read<'w>(&self, words: &'w [String]) -> Result<Options<'w>, &'w str> {
        let mut options = Options::default();
        let mut words = words.iter().map(String::as_str).peekable();
        while let Some(word) = words.next() {
            let name = word.strip_prefix('-').unwrap_or_default();
            if options.arguments.is_empty() && name == "-" {
                options.arguments.extend(words);
                break;
            }
            let is_first = options.arguments.is_empty();
            if name.is_empty() || !is_first && name.len() == 1 {
                options.arguments.push(word);
            } else if self.idle_with_value.contains(&name) {
                words.next_if(|value| !value.starts_with('-'));
            } else if let Some(found) = self.one(name).or_else(|| self.letters(name, is_first)) {
                options.given.extend(found);
            } else if is_first {
                return Err(word);
            } else {
                options.arguments.push(word);
            }
        }
        Ok(options)
    }

    /// The option of this name, if it is known; none if it does nothing.
    fn one(&self, name: &str) -> Option<Vec<&'static str>> {
        let done = self.done.iter().find(|known| **known == name);
        let idle = || self.idle.contains(&name).then(Vec::new);
        done.map(|known| vec![*known]).or_else(idle)
    }

    /// Several letters in one word, before the arguments; or what `-cp -p` is to preserve.
    fn letters(&self, name: &str, is_first: bool) -> Option<Vec<&'static str>> {
        let attributes = name.strip_prefix('p').filter(|_| self.commands == ["cp"]);
        if attributes.is_some_and(|letters| letters.chars().all(|letter| "top".contains(letter))) {
            return self.one("p");
        }
        let letters = name.split("").filter(|letter| is_first && !letter.is_empty());
        let found = letters.map(|letter| self.one(letter)).collect::<Option<Vec<_>>>()?;
        (!found.is_empty()).then(|| found.concat())
    }

    fn refusal(&self, command: &str, option: &str) -> String {
        let names = [self.done, self.idle, self.idle_with_value].concat();
        let names: Vec<String> = names.iter().map(|name| format!("-{name}")).collect();
        let known = match names.is_empty() {
            true => "this command has no options".to_owned(),
            false => format!("supported options are {}", names.join(", ")),
        };
        format!("fs -{command}: unsupported option {option}: {known}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<(String, String), String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let options = Options::read(&words[0], &words[1..]).unwrap()?;
        Ok((options.given().collect::<Vec<_>>().join(" "), options.arguments.join(" ")))
    }

    #[test]
    fn options_stand_alone_or_together_and_before_the_arguments() {
        for (line, given, arguments) in [
            ("rm -r -f a b", "f r", "a b"),
            ("rm -rf a -r", "f r", "a -r"),
            ("rm a -skipTrash", "", "a"),
            ("getmerge -nl -skip-empty-file a b", "nl skip-empty-file", "a b"),
            ("getmerge a b -nl", "nl", "a b"),
            ("put -f -t 4 -q 9 - x", "f", "- x"),
            ("put -- -f x", "", "-f x"),
            ("cp -ptop -f a b", "f p", "a b"),
            ("ls", "", ""),
        ] {
            assert_eq!(read(line), Ok((given.to_owned(), arguments.to_owned())), "{line}");
        }
    }

    #[test]
    fn what_is_not_done_is_refused_by_name() {
        for line in
            ["ls -e a", "get -crc a b", "cp -pa a b", "cat -nl a", "rm -rx a", "touchz -c a"]
        {
            let option = line.split(' ').nth(1).unwrap();
            assert!(
                read(line).unwrap_err().contains(&format!("unsupported option {option}:")),
                "{line}"
            );
        }
        assert!(Options::read("setfacl", &[]).is_none());
    }
}
