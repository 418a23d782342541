//! `synod import redis` into a Synod whose client keeps writing, with one fault.
//!
//! Synod keeps its own keys, a key that both sides have is whole and changes only with `--replace`, and the
//! exit code 0 means that Synod has everything.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use synod_testkit::process::Process;
use synod_testkit::redis::text;
use synod_testkit::{TIMEOUT, wait_for};

use super::sides::{FILLED_KEYS, Side, Sides, succeeds};
use super::writer::{Writer, missing};
use super::{Fault, Role};
use crate::faults::trial::Trial;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Method {
    File,
    Snapshot,
    Scan,
    Users,
}

const FAULTS: [Fault; 9] = [
    Fault::Repeat,
    Fault::Kill,
    Fault::Restart(Role::Target),
    Fault::Full(Role::Target),
    Fault::LoseLeader,
    Fault::Empty(Role::Source),
    Fault::Empty(Role::Target),
    Fault::Restart(Role::Source),
    Fault::None,
];

#[test]
fn redis() {
    let mut trial = Trial::new();
    let fault = trial.choose(&FAULTS);
    let method = trial.choose(&[Method::File, Method::Snapshot, Method::Scan, Method::Users]);
    let replaces = trial.choose(&[true, false]) && method != Method::Users;
    let node_count = if fault == Fault::LoseLeader { 3 } else { trial.choose(&[1, 3]) };
    let mut import = Import { sides: Sides::start(node_count), method, replaces };
    import.fill_source();
    import.fill_target();
    let mut writer = Writer::start(import.sides.connector(Side::Synod));
    writer.wait_for_writes();

    let mut commands = vec![import.spawn()];
    sleep(Duration::from_millis(trial.random.u64(..MAX_DELAY_MS)));
    trial.announce(&format!("{fault:?} in an import by {method:?}, nodes: {node_count}"));
    let sides = &mut import.sides;
    match fault {
        Fault::Repeat => commands.push(import.spawn()),
        Fault::Kill => commands[0].kill(),
        Fault::Restart(Role::Source) => sides.restart(Side::Redis),
        Fault::Restart(Role::Target) => sides.restart(Side::Synod),
        Fault::Empty(Role::Source) => sides.empty(Side::Redis),
        Fault::Empty(Role::Target) => {
            drop(writer);
            sides.empty(Side::Synod);
            commands[0].kill();
            import.fill_target();
            writer = Writer::start(import.sides.connector(Side::Synod));
        }
        Fault::Full(_) => sides.set_limit(Side::Synod, "1"),
        Fault::LoseLeader => sides.restart_leader(),
        _ => {}
    }
    for command in &mut commands {
        // A command that has met an emptied side has copied all that there was.
        let is_complete = succeeds(command) && !matches!(fault, Fault::Empty(_));
        import.check(is_complete, &writer);
    }

    import.sides.set_limit(Side::Synod, "0");
    if fault == Fault::Empty(Role::Source) {
        import.fill_source();
    }
    wait_for("a complete import", TIMEOUT, || succeeds(&mut import.spawn()).then_some(()));
    import.check(true, &writer);
    assert_eq!(import.sides.count(Side::Synod, "synod-import"), 0, "temporary keys are left");
    import.sides.cluster.kill();
}

struct Import {
    sides: Sides,
    method: Method,
    replaces: bool,
}

impl Import {
    fn fill_source(&self) {
        let sides = &self.sides;
        sides.fill(Side::Redis, "old");
        sides.ask(Side::Redis, "SET shared-small redis");
        for key in ["shared-large", "large"] {
            let push = format!("redis.call('RPUSH', '{key}', i .. string.rep(' ', 4000))");
            sides.eval(Side::Redis, &format!("for i = 1, {LARGE_ITEMS} do {push} end"));
        }
        sides.ask(Side::Redis, "ACL SETUSER app on >secret ~old:* +get");
        sides.ask(Side::Redis, "CONFIG REWRITE");
        sides.ask(Side::Redis, "SAVE");
        fs::copy(sides.cluster.path("redis/dump.rdb"), sides.cluster.path(FILE)).unwrap();
    }

    fn fill_target(&self) {
        self.sides.fill(Side::Synod, "kept");
        self.sides.ask(Side::Synod, "MSET shared-small synod shared-large synod");
        self.sides.ask(Side::Synod, "ACL SETUSER kept on >secret ~kept:* +get");
    }

    fn spawn(&self) -> Process {
        let mut flags = Vec::from_iter(self.replaces.then_some("--replace"));
        flags.extend((self.method == Method::Scan).then_some("--scan"));
        flags.extend((self.method == Method::Users).then_some("--users"));
        let file = (self.method == Method::File).then(|| self.sides.cluster.path(FILE));
        self.sides.spawn_import(file.as_deref(), &flags)
    }

    fn check(&self, is_complete: bool, writer: &Writer) {
        let (sides, has_keys) = (&self.sides, self.method != Method::Users);
        assert_eq!(missing(sides, Side::Synod, &writer.acknowledged()), [0; 0]);
        assert_eq!(sides.count(Side::Synod, "kept"), FILLED_KEYS);
        for (key, before, is_imported) in [
            ("shared-small", "synod", self.replaces),
            ("shared-large", "synod", self.replaces),
            ("large", "none", has_keys),
        ] {
            let script = format!("local key, items = '{key}', {LARGE_ITEMS} {ORIGIN}");
            let origin = sides.eval(Side::Synod, &script);
            let is_new = is_imported && origin == "redis";
            assert!(
                is_new || (origin == before && !(is_imported && is_complete)),
                "{key}: {origin}"
            );
        }
        let users = text(&sides.ask(Side::Synod, "ACL USERS"));
        assert!(users.contains("kept"), "{users}");
        if is_complete && has_keys {
            assert_eq!(sides.count(Side::Synod, "old"), FILLED_KEYS);
        } else if is_complete {
            assert!(users.contains("app"), "{users}");
        }
    }
}

/// Returns the side whose value the key has, `none`, or `damaged`.
const ORIGIN: &str = "local kind = redis.call('TYPE', key).ok
    if kind ~= 'list' then return redis.call('GET', key) or 'none' end
    local all = redis.call('LRANGE', key, 0, -1)
    for i, item in ipairs(all) do if tonumber(item) ~= i then return 'damaged' end end
    return #all == items and 'redis' or 'damaged'";

const FILE: &str = "source.rdb";

/// Such a list takes several commands.
const LARGE_ITEMS: usize = 600;

/// About as long as an import takes.
const MAX_DELAY_MS: u64 = 400;
