//! The `synod` library exports only listed names, and its new types can grow.
//!
//! Its modules consist of `pub use` lists. A hidden name must be a released one. A documented name is a
//! single item, never a module, whose later additions would be exported with it. A struct or enum that is
//! not yet released is `#[non_exhaustive]` or has a private field.
//!
//! Names are not resolved: an item is looked up by name in the crate that the list names.

use std::collections::BTreeSet;

use super::docs::public_item;
use super::source::Source;

/// The exports that break these rules, as `path: message`.
pub fn violations(files: &[Source]) -> Vec<String> {
    let mut check = Check { files, released: released_paths(files), found: Vec::new() };
    check.file("synod", false);
    check.found
}

struct Check<'a> {
    files: &'a [Source],
    released: BTreeSet<String>,
    found: Vec<String>,
}

impl Check<'_> {
    /// Checks a module that has its own file, and the modules below it.
    fn file(&mut self, module: &str, is_hidden: bool) {
        let Some(file) = module_file(self.files, module) else {
            return self.found.push(format!("{module}: cannot find the module's file"));
        };
        let lines = file.product_lines().map(|(_, line)| line.trim());
        self.block(module, is_hidden, &mut lines.filter(|line| !line.starts_with("//")));
    }

    /// Checks the lines up to the end of a module.
    fn block(&mut self, module: &str, in_hidden: bool, lines: &mut dyn Iterator<Item = &str>) {
        let mut is_hidden = in_hidden;
        while let Some(line) = lines.next().filter(|line| *line != "}") {
            if line.is_empty() || line.starts_with('#') {
                is_hidden |= line == "#[doc(hidden)]";
                continue;
            }
            if let Some(child) = line.strip_prefix("pub mod ") {
                let path = format!("{module}::{}", child.trim_end_matches([';', ' ', '{']));
                match child.ends_with(';') {
                    true => self.file(&path, is_hidden),
                    false => self.block(&path, is_hidden, lines),
                }
            } else if let Some(start) = line.strip_prefix("pub use ") {
                let mut list = start.to_owned();
                while !list.ends_with(';') {
                    list += lines.next().unwrap_or(";");
                }
                self.list(module, is_hidden, list.trim_end_matches([';', '}', ',']));
            } else {
                self.found.push(format!("{module}: expected `pub use` or `pub mod`: {line}"));
            }
            is_hidden = in_hidden;
        }
    }

    fn list(&mut self, module: &str, is_hidden: bool, list: &str) {
        let (prefix, entries) = list.split_once('{').unwrap_or(("", list));
        for entry in entries.split(',').map(str::trim) {
            let name = entry.rsplit([':', ' ']).next().unwrap_or(entry);
            let origin = entry.split(' ').next().unwrap_or(entry);
            let path = format!("{module}::{name}");
            if let Err(message) = self.export(&path, &format!("{prefix}{origin}"), is_hidden) {
                self.found.push(format!("{path}: {message}"));
            }
        }
    }

    /// Checks that the item at `origin` may be exported as `path`.
    fn export(&self, path: &str, origin: &str, is_hidden: bool) -> Result<(), &'static str> {
        let (parent, name) = origin.rsplit_once("::").ok_or(NOT_AN_ITEM)?;
        if name == "self" || origin.contains(['*', '{']) {
            return Err(NOT_AN_ITEM);
        }
        if is_hidden {
            return if self.released.contains(path) { Ok(()) } else { Err(NOT_RELEASED) };
        }
        let is_constant = !name.contains(char::is_lowercase);
        let is_macro = || {
            let definition = format!("#[macro_export]\nmacro_rules! {name} ");
            self.files.iter().any(|file| file.text.contains(&definition))
        };
        let definitions = || self.definitions(parent.split("::").next().unwrap_or(parent), name);
        let is_module = module_file(self.files, parent)
            .is_some_and(|file| file.text.contains(&format!("pub mod {name};")));
        if is_module {
            return Err(NOT_AN_ITEM);
        }
        if name.starts_with(char::is_lowercase) {
            return if !definitions().is_empty() || is_macro() { Ok(()) } else { Err(NOT_AN_ITEM) };
        }
        // A released type cannot change, even if it gets a second path.
        let first_path = origin.replacen("synod_protocol", "synod_server::protocol", 1);
        if is_constant
            || self.released.contains(path)
            || self.released.contains(&first_path.replacen('_', "::", 1))
        {
            return Ok(());
        }
        let definitions = definitions();
        if definitions.is_empty() {
            return Err("cannot find its definition");
        }
        let all_grow = definitions.iter().all(|(before, item)| can_grow(before, item));
        if all_grow { Ok(()) } else { Err(CANNOT_GROW) }
    }

    /// The public items with this name in a crate or, if it only re-exports the name, in any crate. Each is
    /// the text of its file, split where the item starts.
    fn definitions(&self, library: &str, name: &str) -> Vec<(&str, &str)> {
        let search = |directory: &str| -> Vec<_> {
            let files = self.files.iter().filter(|f| !f.is_test && f.path.contains(directory));
            let items = files.flat_map(|Source { text, .. }| {
                text.match_indices("\npub ").map(|(at, _)| text.split_at(at + 1))
            });
            items.filter(|(_, item)| public_item(item) == Some(name)).collect()
        };
        let own = search(&format!("/{}/src/", library.replace('_', "-")));
        if own.is_empty() { search("/src/") } else { own }
    }
}

/// Whether a field or variant can be added to the item without breaking its users.
fn can_grow(before: &str, item: &str) -> bool {
    let mut attributes = before.lines().rev().take_while(|line| !line.ends_with([';', '}']));
    if attributes.any(|line| line == "#[non_exhaustive]") {
        return true;
    }
    if !item.starts_with("pub struct ") {
        return !item.starts_with("pub enum ");
    }
    let is_private =
        |field: &str| field.starts_with(char::is_alphabetic) && !field.starts_with("pub ");
    let header = item.lines().next().unwrap_or(item);
    if header.ends_with([';', '}']) {
        return header.split_once('(').is_some_and(|(_, fields)| !fields.contains("pub "));
    }
    let body = item.lines().skip_while(|line| !line.ends_with(['{', '('])).skip(1);
    let fields = body.take_while(|line| !line.starts_with(['}', ')']));
    fields.filter_map(|line| line.strip_prefix("    ")).any(is_private)
}

/// The file of a library's module, such as `synod_jobs::input`.
fn module_file<'a>(files: &'a [Source], module: &str) -> Option<&'a Source> {
    let (library, rest) = module.split_at(module.find("::").unwrap_or(module.len()));
    let suffix = format!("/{}/src{}", library.replace('_', "-"), rest.replace("::", "/"));
    files.iter().find(|file| file.module().ends_with(&suffix) && !file.path.ends_with("/main.rs"))
}

/// The paths that the compile-time test of released names lists.
fn released_paths(files: &[Source]) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for file in files.iter().filter(|file| file.path.contains("/released/names_")) {
        let list = file.text.split("\npaths! {").nth(1).and_then(|rest| rest.split('}').next());
        for (module, names) in list.unwrap_or("").split(';').filter_map(|e| e.split_once(": ")) {
            paths
                .extend(names.split(',').map(|name| format!("{}::{}", module.trim(), name.trim())));
        }
        let single =
            file.text.lines().filter_map(|l| l.strip_prefix("use ")?.strip_suffix(" as _;"));
        paths.extend(single.map(str::to_owned));
    }
    paths
}

const NOT_AN_ITEM: &str = "export single items in a flat list, not a crate, a module or a glob";
const NOT_RELEASED: &str =
    "only released names may be hidden; import it from its own crate instead";
const CANNOT_GROW: &str = "a new exported type needs #[non_exhaustive] or a private field";

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages for a module `synod::a` with these exports from a crate with these items.
    fn messages(exports: &str, items: &str) -> Vec<String> {
        let files = [
            ("synod/src/lib.rs", "pub mod a;"),
            ("synod/src/a.rs", exports),
            ("5-services/synod-a/src/lib.rs", items),
            ("synod/tests/store/released/names_1.rs", "paths! {\n    synod::a: Old,\n old;\n}"),
        ];
        let files = files.map(|(path, text)| Source {
            path: format!("crates/{path}"),
            text: format!("//! Header.\n\n{text}\n"),
            is_test: path.contains("/tests/"),
        });
        violations(&files).iter().map(|line| line.split_once(": ").unwrap().1.to_owned()).collect()
    }

    #[test]
    fn crates_modules_and_globs_are_rejected() {
        for export in ["synod_a as old", "synod_a::*", "synod_a::old", "synod_a::{self as b}"] {
            let found = messages(&format!("pub use {export};"), "pub mod old;\npub fn old() {}");
            assert_eq!(found, [NOT_AN_ITEM], "{export}");
        }
        assert_eq!(messages("pub use synod_a::new;", "pub fn new() {}"), [""; 0]);
        let items = "#[macro_export]\nmacro_rules! new {}\nnew!(LIMIT);";
        assert_eq!(messages("pub use synod_a::{LIMIT, new};", items), [""; 0]);
        assert!(messages("pub struct New;", "")[0].starts_with("expected `pub use`"));
    }

    #[test]
    fn only_released_names_may_be_hidden() {
        let items = "pub mod old;\npub struct Old;\npub fn new() {}";
        let hidden = |exports| messages(&format!("#[doc(hidden)]\n{exports}"), items);
        assert_eq!(hidden("pub use synod_a::{\n    Old, old,\n};\npub use synod_a::new;"), [""; 0]);
        assert_eq!(hidden("pub use synod_a::{Old, new};"), [NOT_RELEASED]);
        assert_eq!(hidden("pub mod b {\n    pub use synod_a::new;\n}"), [NOT_RELEASED]);
    }

    #[test]
    fn a_new_type_must_be_able_to_grow() {
        for item in [
            "pub enum New {\n    A,\n}",
            "pub struct New {\n    /// Text.\n    pub a: u8,\n}",
            "pub struct New(pub u8);",
            "pub struct New;",
        ] {
            let after = |before| messages("pub use synod_a::New;", &format!("{before}\n{item}"));
            assert_eq!(after("#[non_exhaustive]\npub struct Other;\n"), [CANNOT_GROW], "{item}");
            assert_eq!(after("#[non_exhaustive]\n#[derive(Clone)]"), [""; 0], "{item}");
        }
        for item in ["pub struct New {\n    pub a: u8,\n    b: u8,\n}", "pub struct New(u8);"] {
            assert_eq!(messages("pub use synod_a::New;", item), [""; 0], "{item}");
        }
        assert_eq!(messages("pub use synod_a::New;", ""), ["cannot find its definition"]);
    }

    #[test]
    fn a_released_type_stays_as_it_is_under_any_path() {
        let exports = "pub use synod_a::Old;\npub mod b {\n    pub use synod_a::Old as New;\n}";
        assert_eq!(messages(exports, "pub struct Old;"), [""; 0]);
    }
}
