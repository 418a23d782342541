//! Keys that differ in Synod's copy do not block a move.

use std::thread;

use synod_resp::Reply;
use synod_testkit::redis::{talk, text};
use synod_testkit::{TIMEOUT, wait_for};

use super::{Move, redis, wait_until};

#[test]
fn a_move_ends_equal_although_a_client_keeps_storing_results_that_synod_picks_differently() {
    let Some(source) = redis("") else { return };
    let (moving, mut old) = (Move::new(format!("redis://{}", source.address())), source.client());
    let fill = "for i = 1, 300 do
        redis.call('GEOADD', 'cars', 13 + math.random(), 38 + math.random(), 'car' .. i)
        redis.call('HSET', 'user:' .. i, 'city', 'c' .. i % 3) redis.call('RPUSH', 'users', i)
    end";
    assert_eq!(old.call(&["EVAL", fill, "0"]), Reply::Nil);
    let follower = moving.start("follow");
    // Each round spreads the results to keys that no earlier comparison has seen.
    let round = "local n = redis.call('INCR', 'rounds')
        redis.call('GEOSEARCHSTORE', 'near', 'cars', 'FROMLONLAT', 13.5, 38.5, 'BYRADIUS', 30, 'km',
            'COUNT', 5, 'ANY')
        redis.call('SORT', 'users', 'BY', 'user:*->city', 'ALPHA', 'LIMIT', 0, 10, 'STORE', 'page')
        redis.call('RENAME', 'near', 'near:' .. n)
        return n";
    let mut write = || old.call(&["EVAL", round, "0"]);
    write();
    moving.run("verify", 1, "the values differ");
    thread::scope(|scope| {
        scope.spawn(|| {
            wait_for("the fence", TIMEOUT, || matches!(write(), Reply::Error(_)).then_some(()))
        });
        moving.finish(follower);
    });
    let mut new = moving.nodes.client(0);
    let last = format!("ZRANGE near:{} 0 -1", text(&old.ask("GET rounds")));
    for read in [last.as_str(), "ZRANGE near:1 0 -1", "LRANGE page 0 -1"] {
        assert_eq!(old.ask(read), new.ask(read), "{read}");
    }
    moving.run("verify", 0, "equal");
}

#[test]
fn the_follower_copies_the_keys_of_a_command_that_synod_refuses() {
    let Some(source) = redis("") else { return };
    let (moving, mut old) = (Move::new(format!("redis://{}", source.address())), source.client());
    moving.start("follow").kill();
    talk(&mut old, "SELECT 2 -> OK");
    let unreplicated = "redis.set_repl(redis.REPL_NONE) redis.call('SET', 'hidden', 5, 'EX', 9000)";
    old.call(&["EVAL", unreplicated, "0"]);
    // The follower reads the key when it already includes the increments.
    talk(&mut old, "RENAME hidden n -> OK\nINCR n -> 6\nINCR n -> 7\nSET end 1 -> OK");
    let (follower, mut new) = (moving.start("follow"), moving.nodes.client(0));
    assert!(follower.stderr().contains("copied its keys again"), "{}", follower.stderr());
    talk(&mut new, "SELECT 2 -> OK\nMGET n hidden end -> 7 Nil 1");
    talk(&mut old, "INCR n -> 8");
    wait_until(&mut new, "GET n", "8");
    moving.run("verify", 0, "equal: 2 keys");
    old.call(&["EVAL", unreplicated, "0"]);
    moving.run("finish --keep-writable", 0, "copied 1 key again");
    assert_eq!(new.ask("PEXPIRETIME hidden"), old.ask("PEXPIRETIME hidden"));
}
