//! Every function, type, trait and constant that a library exports has a doc comment.
//!
//! This replaces rustc's `missing_docs`, which also demands comments on fields and variants. Names are not
//! resolved: a `pub` item counts as exported if its module is public, or if a public module above it names
//! it in a `pub use`. A method counts if its type does. Items in macros and inline modules are not checked.

use std::collections::BTreeSet;

use super::source::Source;

/// The undocumented items of all libraries, as `path:line: message`.
pub fn violations(files: &[Source]) -> Vec<String> {
    let libraries = files.iter().filter_map(|file| file.path.strip_suffix("/lib.rs"));
    libraries.flat_map(|root| Library::new(root, files).violations()).collect()
}

struct Library<'a> {
    files: Vec<&'a Source>,
    /// As returned by `Source::module`.
    public_modules: BTreeSet<String>,
    /// A public module, and a word in one of its `pub use` declarations.
    reexports: Vec<(&'a str, &'a str)>,
}

impl<'a> Library<'a> {
    fn new(root: &str, files: &'a [Source]) -> Self {
        let mut files: Vec<_> = files.iter().filter(|file| file.path.starts_with(root)).collect();
        // Parents come before their children.
        files.sort_by_key(|file| file.module());
        let (mut public_modules, mut reexports) = (BTreeSet::from([root.to_owned()]), Vec::new());
        for file in &files {
            let module = file.module();
            if public_modules.contains(module) {
                let children = declarations(file, "\npub mod ");
                public_modules.extend(children.map(|child| format!("{module}/{child}")));
                let names = declarations(file, "\npub use ").flat_map(words);
                reexports.extend(names.map(|name| (module, name)));
            }
        }
        Library { files, public_modules, reexports }
    }

    fn violations(&self) -> Vec<String> {
        let mut found = Vec::new();
        for file in self.files.iter().filter(|file| !file.path.ends_with("/deprecated.rs")) {
            let lines: Vec<&str> = file.product_lines().map(|(_, line)| line).collect();
            let mut owner = None;
            for (index, line) in lines.iter().enumerate() {
                if line.starts_with("impl") || *line == "}" {
                    owner = implemented_type(line);
                }
                let Some(name) = public_item(line.trim_start()) else { continue };
                let is_exported = || match owner {
                    Some(owner) => self.exports_type(file, owner),
                    None => !line.starts_with(' ') && self.exports(file, name),
                };
                if !is_documented(&lines[..index]) && is_exported() {
                    found.push(format!("{}:{}: {name} needs a doc comment", file.path, index + 1));
                }
            }
        }
        found
    }

    /// Whether the `pub` item `name`, defined in `file`, is visible outside the crate.
    fn exports(&self, file: &Source, name: &str) -> bool {
        let names_it = |&(module, word)| word == name && file.path.starts_with(module);
        self.public_modules.contains(file.module()) || self.reexports.iter().any(names_it)
    }

    /// Of several types with this name, the one that is defined closest to `user` decides.
    fn exports_type(&self, user: &Source, name: &str) -> bool {
        let defines = |line: &&str| {
            let mut rest = words(line).skip_while(|word| !["struct", "enum"].contains(word));
            line.starts_with(['p', 's', 'e']) && rest.nth(1) == Some(name)
        };
        let definitions =
            self.files.iter().filter_map(|file| Some((file, file.text.lines().find(defines)?)));
        let closest = definitions.max_by_key(|(file, _)| {
            file.path.bytes().zip(user.path.bytes()).take_while(|(a, b)| a == b).count()
        });
        closest.is_some_and(|(file, line)| line.starts_with("pub ") && self.exports(file, name))
    }
}

/// The text between each occurrence of `prefix` and the next semicolon.
fn declarations<'a>(file: &'a Source, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    file.text.split(prefix).skip(1).filter_map(|rest| rest.split(';').next())
}

/// The name of the `pub` function, type, trait or constant that this line declares.
pub fn public_item(line: &str) -> Option<&str> {
    const KEYWORDS: [&str; 9] =
        ["async", "const", "enum", "fn", "static", "struct", "trait", "type", "unsafe"];
    let mut words = words(line.strip_prefix("pub ")?);
    words.next().filter(|word| KEYWORDS.contains(word))?;
    words.find(|word| !KEYWORDS.contains(word))
}

/// `Session`, for the line `impl<K: Kv> Session<K> {`.
fn implemented_type(line: &str) -> Option<&str> {
    let mut depth = 0;
    let (_, rest) = line.split_once(|c| {
        depth += i32::from(c == '<') - i32::from(c == '>');
        depth == 0 && c == ' '
    })?;
    words(rest).next()
}

/// Whether the item after these lines has a doc comment, or is hidden or deprecated and needs none.
fn is_documented(before: &[&str]) -> bool {
    let is_doc = |line: &str| ["///", "#[doc", "#[deprecated"].iter().any(|s| line.starts_with(s));
    let ends_search =
        |line: &&str| is_doc(line) || line.is_empty() || line.ends_with([';', '{', '}']);
    before.iter().rev().map(|line| line.trim()).find(ends_search).is_some_and(is_doc)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The undocumented names in a library with these `lib.rs` and `a.rs`.
    fn undocumented(lib: &str, module: &str) -> Vec<String> {
        let files = [("a", module), ("lib", lib)].map(|(name, text)| Source {
            path: format!("crates/x/src/{name}.rs"),
            text: format!("//! Header.\n\n{text}\n"),
            is_test: false,
        });
        violations(&files).iter().map(|line| line.split(' ').nth(1).unwrap().to_owned()).collect()
    }

    #[test]
    fn only_exported_items_need_a_comment() {
        let items = "/// Text.\npub const A: u8 = 1;\npub const fn b() {}\npub trait C {}";
        assert_eq!(undocumented("pub mod a;", items), ["b", "C"]);
        assert_eq!(undocumented("mod a;\npub use a::{\n    A, C,\n};", items), ["C"]);
        assert_eq!(undocumented("mod a;", items), [""; 0]);
    }

    #[test]
    fn methods_need_a_comment_if_their_type_is_exported() {
        let methods = "impl<K: Into<u8>> S<K> {\n    pub async fn get() {}\n}";
        let with = |visibility| format!("/// Text.\n{visibility} struct S<K>(K);\n{methods}");
        assert_eq!(undocumented("pub mod a;", &with("pub")), ["get"]);
        assert_eq!(undocumented("pub mod a;", &with("pub(crate)")), [""; 0]);
        assert_eq!(undocumented("mod a;", &with("pub")), [""; 0]);
    }

    #[test]
    fn fields_and_deprecated_aliases_need_none() {
        let items = "/// Text.\n#[derive(\n    Clone,\n)]\npub struct S {\n    pub x: u8,\n}\n\
                     #[deprecated]\npub type Old = S;";
        assert_eq!(undocumented("pub mod a;", items), [""; 0]);
    }
}
