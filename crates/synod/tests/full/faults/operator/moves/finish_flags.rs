//! `move finish --keep-writable --copy-users` from Redis, with one fault.
//!
//! Redis keeps accepting writes, so the command may only succeed with all of them in Synod.

use std::thread::sleep;
use std::time::Duration;

use synod_testkit::redis::text;
use synod_testkit::{TIMEOUT, wait_for};

use super::sides::{Side, succeeds};
use super::{Fault, MAX_DELAY_MS, Move, Role};
use crate::faults::trial::Trial;

#[test]
fn keep_writable_and_copy_users() {
    let mut trial = Trial::new();
    let fault = trial.choose(&[Fault::Kill, Fault::Repeat, Fault::Restart(Role::Target)]);
    let mut moving = Move::start(Side::Redis, trial.choose(&[1, 3]), fault);
    moving.sides.ask(Side::Redis, "ACL SETUSER app on >secret ~old:* +get");
    moving.sides.ask(Side::Synod, "ACL SETUSER kept on >secret ~kept:* +get");
    moving.wait_for_copier();

    // On a busy machine, the client may happen to write nothing during the verification.
    trial.announce("a finish while a client writes to Redis");
    let before = moving.writer.acknowledged();
    if moving.sides.run(FINISH) {
        return moving.require_in_target(&before);
    }
    assert!(!moving.sides.accepts_writes(Side::Synod), "both sides accept writes");

    moving.writer.stop();
    let mut commands = vec![moving.sides.spawn(FINISH)];
    sleep(Duration::from_millis(trial.random.u64(..MAX_DELAY_MS)));
    trial.announce(&format!("{fault:?} in {FINISH}"));
    match fault {
        Fault::Kill => commands[0].kill(),
        Fault::Repeat => commands.push(moving.sides.spawn(FINISH)),
        _ => moving.sides.restart(Side::Synod),
    }
    if commands.iter_mut().map(succeeds).filter(|has_succeeded| *has_succeeded).count() == 0 {
        wait_for("the end of the move", 2 * TIMEOUT, || {
            if !moving.copier.is_running() && !moving.sides.accepts_writes(Side::Synod) {
                moving.restart_copier(fault);
            }
            moving.wait_for_copier();
            moving.sides.run(FINISH).then_some(())
        });
    }
    moving.require_kept(&moving.writer.acknowledged());
    assert!(moving.sides.accepts_writes(Side::Synod) && moving.sides.accepts_writes(Side::Redis));
    let users = text(&moving.sides.ask(Side::Synod, "ACL USERS"));
    assert!(users.contains("app") && users.contains("kept"), "{users}");
    moving.sides.cluster.kill();
}

const FINISH: &str = "finish --keep-writable --copy-users --max-pause 3s --timeout 5s";
