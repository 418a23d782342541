//! What scripts answer. `recorded.txt` has pairs of lines: a script, and what Redis 7.0.15 said to it,
//! with the texts and numbers that Valkey 9 has changed.

use crate::{Entry, Scripts};
use synod_resp::Reply;

use crate::tests::Server;

#[test]
fn scripts_answer_as_redis_did() {
    let mut server = Server::default();
    let lines: Vec<_> = include_str!("recorded.txt").lines().collect();
    for pair in lines.chunks(2) {
        assert_eq!(server.eval(pair[0]), pair[1], "{}", pair[0]);
    }
}

#[test]
fn an_error_names_its_line_even_in_a_tail_call() {
    let reply = Server::default().eval("#!lua\nlocal call = redis.call\nreturn call('no' .. 1)\n");
    assert!(reply.ends_with("on @user_script:3."), "{reply}");
}

#[test]
fn the_choice_of_resp3_lasts_for_one_run() {
    let mut server = Server::default();
    let reply = server.run("redis.setresp(3) return redis.call('scores')");
    assert_eq!(reply, Ok(Reply::fields([("a", Reply::Double(1.5))])));
    assert_eq!(server.run("return redis.call('scores')"), Ok(Reply::array(["a", "1.5"])));
}

#[test]
fn a_command_takes_as_many_words_as_unpack_gives() {
    let body = "local t = {} for i = 1, 7999 do t[i] = 'w' .. i end
                return #redis.call('list', 'first', unpack(t))";
    assert_eq!(Server::default().eval(body), ":8000");
}

#[test]
fn the_first_line_declares_flags() {
    let mut server = Server::default();
    let sha = server.scripts.compile(b"#!lua flags=allow-oom,no-writes\n").unwrap();
    let flags = server.scripts.flags(Entry::Script(&sha)).unwrap();
    assert!(flags.is_declared);
    assert_eq!(flags.names(), ["no-writes", "allow-oom"]);
    assert_eq!(server.eval("#!lua flags=\nreturn 1"), ":1");
    assert_eq!(server.eval("#!lua flags=odd\n"), "-ERR Unexpected flag in script shebang: odd");
}

#[test]
fn random_numbers_follow_the_seed_and_go_on_between_scripts() {
    let draws = |seed| {
        let mut server = Server { scripts: Scripts::seeded(seed), ..Server::default() };
        [(); 2].map(|()| server.eval("return math.random(1e9)"))
    };
    assert_eq!(draws(1), draws(1));
    assert_ne!(draws(1), draws(2));
    assert_ne!(draws(1)[0], draws(1)[1]);
}

#[test]
fn old_scripts_make_room_for_new_ones() {
    fn sendable<T: Send>(value: T) -> T {
        value
    }
    let mut server = sendable(Server::default());
    let first = server.scripts.compile(b"return").unwrap();
    for number in 0..17_000 {
        assert_eq!(server.run(&format!("return {number}")), Ok(Reply::Int(number)));
    }
    assert_eq!(server.scripts.flags(Entry::Script(&first)), None);
}
