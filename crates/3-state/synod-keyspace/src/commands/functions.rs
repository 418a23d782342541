//! `FUNCTION`: loading, listing and copying libraries. `scripts` runs their functions.

use synod_lua::{Library, Scripts};
use synod_resp::{Reply, commands, glob};

use super::args::{Args, Family};
use super::dump::invalid_payload;
use super::scripts::{flush, with_lua};
use super::streams::bad_subcommand;
use crate::db::{Db, ScriptCache};
use crate::error::{Result, ensure};
use crate::system_trees::LIBRARIES;

pub(super) const COMMANDS: Family = &[
    ("function|flush", |db, args| flush(db, args, LIBRARIES)),
    ("function|load", |db, args| with_lua(db, args, load_library)),
    ("function|list", |db, args| with_lua(db, args, list_libraries)),
    ("function|delete", delete_library),
    ("function|stats", |db, args| with_lua(db, args, stats)),
    ("function|dump", |db, _| {
        let libraries = Vec::from_iter(LIBRARIES.all(db)?.into_iter().map(|item| item.value));
        Ok(synod_rdb::dump_libraries(&libraries).into())
    }),
    ("function|restore", restore),
];

fn load_library(db: &mut Db, args: &mut Args<'_>, lua: &mut ScriptCache) -> Result<Reply> {
    let (replaces, code) = (args.rest.len() > 1 && args.flag("replace"), args.word()?);
    if args.has_more() {
        return Err(format!("ERR Unknown option given: {}", commands::printable(code)).into());
    }
    let name = lua.scripts.load_library(code, replaces)?;
    lua.version = db.header.new_ids(1);
    db.header.scripts = lua.version;
    LIBRARIES.put(db, name.as_bytes(), code).map(|_| name.into())
}

fn delete_library(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    LIBRARIES.remove(db, args.word()?)?.ok_or("ERR Library not found")?;
    (db.header.scripts, db.lua) = (db.header.new_ids(1), None);
    Ok(Reply::OK)
}

fn list_libraries(_: &mut Db, args: &mut Args<'_>, lua: &mut ScriptCache) -> Result<Reply> {
    let (mut pattern, mut with_code) = (None, false);
    while args.has_more() {
        if !with_code && args.flag("withcode") {
            with_code = true;
        } else if pattern.is_none() && args.flag("libraryname") {
            pattern = Some(&args.word().or(Err("ERR library name argument was not given"))?[..]);
        } else {
            return Err(
                format!("ERR Unknown argument {}", commands::printable(args.word()?)).into()
            );
        }
    }
    let pattern = pattern.unwrap_or(b"*");
    let wanted = lua.scripts.libraries().filter(|one| glob::matches(pattern, one.name.as_bytes()));
    Ok(Reply::array(wanted.map(|library| describe(library, with_code))))
}

fn describe(library: &Library, with_code: bool) -> Reply {
    let functions = library.functions.iter().map(|function| {
        Reply::fields([
            ("name", function.name.clone().into()),
            ("description", function.description.clone().into()),
            ("flags", Reply::Set(function.flags.names().into_iter().map(Reply::status).collect())),
        ])
    });
    let fields = [
        ("library_name", library.name.clone().into()),
        ("engine", "LUA".into()),
        ("functions", Reply::array(functions)),
    ];
    let code = with_code.then(|| ("library_code", library.code.clone().into()));
    Reply::fields(fields.into_iter().chain(code))
}

/// It runs between scripts, so none is running.
fn stats(_: &mut Db, _: &mut Args<'_>, lua: &mut ScriptCache) -> Result<Reply> {
    let functions: usize = lua.scripts.libraries().map(|library| library.functions.len()).sum();
    let counts = Reply::fields([
        ("libraries_count", lua.scripts.libraries().count().into()),
        ("functions_count", functions.into()),
    ]);
    Ok(Reply::fields([
        ("running_script", Reply::Nil),
        ("engines", Reply::fields([("LUA", counts)])),
    ]))
}

/// Checks the resulting set of libraries in a new interpreter, so that an error changes nothing.
fn restore(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    ensure(args.rest.len() <= 2, bad_subcommand(args))?;
    let (payload, policy) = (args.word()?, args.one_of(&["append", "replace", "flush"]));
    let unknown =
        "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.";
    ensure(!args.has_more(), unknown)?;
    let (mut scripts, mut added) =
        (Scripts::default().with_interrupt(db.interrupt.clone()), Vec::new());
    for code in synod_rdb::restore_libraries(payload).map_err(invalid_payload)? {
        let name = scripts.load_library(&code, false)?;
        if LIBRARIES.remove(db, name.as_bytes())?.is_some()
            && matches!(policy, None | Some("append"))
        {
            return Err(format!("ERR Library {name} already exists").into());
        }
        added.push((name, code));
    }
    if policy == Some("flush") {
        db.delete_tree(LIBRARIES)?;
    }
    for kept in LIBRARIES.all(db)? {
        scripts.load_library(&kept.value, false)?;
    }
    for (name, code) in added {
        LIBRARIES.put(db, name.as_bytes(), &code)?;
    }
    (db.header.scripts, db.lua) = (db.header.new_ids(1), None);
    Ok(Reply::OK)
}
