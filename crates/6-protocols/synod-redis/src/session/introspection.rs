//! `COMMAND` and `HELP`, from the table of commands.

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::commands::{self, BLOCKS, GROWS, Keys, NO_SCRIPT, READ, STORES, Spec, WRITE};

use crate::partition_client::CommandError;

pub(super) fn command(sub: &str, args: &[Bytes]) -> Result<Reply, CommandError> {
    let all = commands::all().iter().filter(|spec| !spec.name.contains('|'));
    Ok(match (sub, args) {
        ("count", _) => all.count().into(),
        ("list", []) => Reply::array(commands::all().iter().map(|spec| spec.name)),
        ("" | "info", []) => Reply::array(all.map(describe)),
        ("info", names) if names.len() <= commands::all().len() => {
            Reply::array(names.iter().map(|name| commands::named(name).map(describe)))
        }
        // After an error, redis-cli falls back to its built-in hints.
        ("docs", _) => return Err("ERR Synod does not provide command documentation".into()),
        ("getkeys", words) => {
            let spec = commands::find(words).map_err(|_| "ERR Invalid command specified")?;
            if spec.keys == Keys::None {
                return Err("ERR The command has no key arguments".into());
            }
            Reply::array(spec.keys_in(words).cloned())
        }
        _ => return Err(super::SYNTAX.into()),
    })
}

/// `ACL CAT`.
pub(super) fn categories(args: &[Bytes]) -> Result<Reply, CommandError> {
    let name = match args {
        [] => return Ok(Reply::array(commands::category_names())),
        [name] => name,
        _ => return Err("ERR unknown subcommand or wrong number of arguments for 'CAT'.".into()),
    };
    let known = commands::category_names().find(|own| super::is(name, own));
    let known =
        known.ok_or_else(|| format!("ERR Unknown category '{}'", commands::printable(name)))?;
    Ok(Reply::array(
        commands::all().iter().filter(|spec| spec.is_in(known.as_bytes())).map(|spec| spec.name),
    ))
}

pub(super) fn help(container: &str) -> Reply {
    let title = format!("{} <subcommand> [<arg> ...]. Subcommands are:", container.to_uppercase());
    let names = subcommands(container).map(|spec| spec.name[container.len() + 1..].to_uppercase());
    Reply::array([title].into_iter().chain(names).map(|line| Reply::Status(line.into())))
}

fn subcommands(container: &str) -> impl Iterator<Item = &'static Spec> {
    let is_own = move |spec: &&Spec| spec.name.split_once('|').is_some_and(|n| n.0 == container);
    commands::all().iter().filter(is_own)
}

fn describe(spec: &Spec) -> Reply {
    let positions = match spec.keys {
        Keys::Span(first, last, step) => [first as i64, last as i64, step as i64],
        Keys::Stored(_) => [1; 3],
        _ => [i64::from(spec.is(STORES)); 3],
    };
    let flags = [
        ("write", spec.is(WRITE)),
        ("readonly", spec.is(READ) && !spec.is(WRITE)),
        ("denyoom", spec.is(GROWS)),
        ("pubsub", ["publish", "subscribe", "pubsub"].iter().any(|part| spec.name.contains(part))),
        ("noscript", spec.is(NO_SCRIPT)),
        ("blocking", spec.is(BLOCKS)),
        ("movablekeys", !matches!(spec.keys, Keys::None | Keys::Span(..))),
    ];
    let flags = flags.into_iter().filter(|flag| flag.1).map(|flag| Reply::status(flag.0));
    let mut all = vec![spec.name.into(), i64::from(spec.arity).into(), Reply::Set(flags.collect())];
    all.extend(positions.map(Reply::Int));
    let categories = commands::category_names().filter(|name| spec.is_in(name.as_bytes()));
    all.push(Reply::Set(categories.map(|name| Reply::Status(format!("@{name}").into())).collect()));
    // Tips, and specifications of keys.
    all.extend(std::iter::repeat_n(Reply::Array(Vec::new()), 2));
    all.push(Reply::array(subcommands(spec.name).map(describe)));
    Reply::Array(all)
}
