//! Rules survive their text and their encoding, and a database has no second way in.

use std::sync::Arc;

use bytes::Bytes;
use synod_base::Wire;
use synod_fuzz::Target;

use super::{Denial, Need, Reason, User};
use crate::commands::{self, READ, WRITE};
use crate::partition::Permissions;

/// As a partition receives them.
fn permissions(rules: &str) -> Permissions {
    let (_, user) = User::from_line(format!("user ann {rules}").as_bytes()).unwrap();
    let selectors = Some(Arc::new([vec![user.root], user.selectors].concat()));
    Permissions::from_bytes(Permissions { selectors, ..Permissions::default() }.to_bytes()).unwrap()
}

fn denial(permissions: &Permissions, db: u32, line: &str) -> Option<Denial> {
    let words = Vec::from_iter(line.split(' ').map(|word| Bytes::from(word.to_owned())));
    permissions.check(db, commands::find(&words).unwrap(), &words).err()
}

#[test]
fn a_listed_user_is_read_back_unchanged() {
    let line = format!(
        "user ann on #{} %R~a?b ~c* resetchannels &d db=0,3 -@all +select|3 +json.get (&* resetdbs +@all)",
        "0a".repeat(32)
    );
    let (name, user) = User::from_line(line.as_bytes()).unwrap();
    assert_eq!(String::from_utf8(user.line(&name)).unwrap(), line);
}

#[test]
fn fuzz() {
    let target = Target {
        package: env!("CARGO_PKG_NAME"),
        seeds: vec![b"user a on nopass %R~a* &b db=1,2 +@read -get (+select|1 ~[a-c])".to_vec()],
        dictionary: " ;(;);|;%;~;&;db=;+@;reset;>;#".split(';').map(str::as_bytes).collect(),
        max_input_bytes: 2000,
        quick_count: 2000,
    };
    target.run(&|input| match User::from_line(input) {
        Ok((name, user)) => {
            assert_eq!(User::from_bytes(user.to_bytes()).unwrap().line(&name), user.line(&name));
            format!("{} selectors", user.selectors.len())
        }
        Err(why) => why.rsplit(": ").next().unwrap().chars().take(20).collect(),
    });
}

#[test]
fn invalid_rules_are_refused_without_showing_a_password() {
    for rule in
        "#secret <secret (>secret) (~a %~a db= db=1, db=-1 +nosuch -select|0 +config|x x".split(' ')
    {
        let why = User::from_line(format!("user ann {rule}").as_bytes()).unwrap_err();
        assert!(!why.contains("secret"), "{why}");
    }
}

#[test]
fn no_command_reads_or_writes_in_a_database_that_is_not_granted() {
    let own = permissions("~* &* db=1 +@all");
    for spec in commands::all().iter().filter(|spec| spec.is(READ | WRITE)) {
        let denial = own.check(0, spec, &vec![Bytes::from("0"); 12]).err();
        assert_eq!(denial.map(|own| own.reason), Some(Reason::Database), "{}", spec.name);
    }
    let denied = "select 0;flushall;swapdb 1 0;move a 0;copy a b db 1 replace db 0;sync;save;monitor;\
        slowlog get;function load x;acl setuser ann alldbs;acl list;config set maxmemory 1;\
        client pause 1;subscribe __keyevent@0__:set;publish __keyspace@10__:a del";
    for line in denied.split(';') {
        assert!(denial(&own, 1, line).is_some(), "{line}");
    }
    for line in ["flushdb", "keys *", "copy 0 2", "psubscribe *", "subscribe __keyevent@1__:set"] {
        assert_eq!(denial(&own, 1, line), None);
    }
    assert!(denial(&own, 0, "move a 1").is_some() && denial(&own, 0, "select 1").is_none());
    assert!(!own.has_prefix(b"a", Need::Read) && !own.may_receive(b"__keyspace@0__:a"));
}

#[test]
fn one_selector_must_allow_the_whole_command() {
    let own = permissions("+select|2 (db=1 %R~a +@read +copy) (db=2 ~b +@write)");
    for (db, line) in [(0, "select 2"), (1, "get a"), (2, "set b 1")] {
        assert_eq!(denial(&own, db, line), None);
    }
    for (db, line) in [(0, "select 1"), (2, "get a"), (1, "set b 1"), (1, "copy a b db 2")] {
        let denial = denial(&own, db, line).unwrap();
        let reply = format!("-{}\r\n", denial.in_partition(true));
        assert_eq!(Denial::from_reply(reply.as_bytes()), Some(denial));
    }
}
