//! No script runs for ever, takes all memory, overflows the stack, or changes what the next one sees.

use crate::Halt;

use crate::tests::Server;

/// Uses up most of the budget in little time, so that the loops after it are short.
const SPENDER: &str = "local big = ('x'):rep(1e6) for i = 1, 1500 do local _ = big < ARGV[1] end";

fn assert_exceeds(limit: &str, body: &str) {
    let mut server = Server::default();
    let outcome = server.run(body);
    assert!(matches!(outcome, Err(Halt::Exceeded(line)) if line.contains(limit)), "{body}");
    assert_eq!(server.eval("return 1"), ":1");
}

#[test]
fn endless_work_is_halted_wherever_it_is_done() {
    let start = format!("ARGV[1] = '' {SPENDER} local function spin() while true do end end");
    assert_eq!(Server::default().eval(&start), "$-1");
    for body in [
        "spin()",
        "while true do pcall(spin) end",
        "while true do xpcall(spin, spin) end",
        "while true do coroutine.resume(coroutine.create(spin)) end",
        "while true do load(spin) end",
        "while true do redis.pcall('get', 'k') end",
        "for i = 1, 1000 do local _ = big .. 'y' end",
        "for i = 1, 1000 do big:sub(2) end",
        "for i = 1, 1000 do collectgarbage() end",
        "local function f(...) for i = 1, 1e4 do type(...) end end f(big:byte(1, 7000))",
        "local t, p = {}, big:sub(1, 2000) for i = 1000, 4000 do t[i] = p .. i .. '}' end",
        "local t = {} for i = 1, 1e4 do t[i] = 1 end while next(t) do t[next(t)] = nil end",
        "big:find('.-.-.-y')",
        "table.insert({}, -2e9, 1)",
        "local t = {} for i = 1, 60 do t = {t, t} end return t",
        "local t = {} for i = 1, 60 do t = {t, t} end cjson.encode(t)",
        "local t = {} for i = 1, 60 do t[i] = t end cmsgpack.pack(t)",
    ] {
        assert_exceeds("work", &format!("{start} {body}"));
    }
}

#[test]
fn too_much_memory_halts_a_script_even_under_pcall() {
    assert_exceeds("memory", "pcall(string.rep, 'x', 1e12)");
    let joined = ["s"; 100].join(" .. ");
    assert_exceeds("memory", &format!("local s = ('x'):rep(3e6) return {joined}"));
    assert_exceeds(
        "memory",
        &format!("local s = ('x'):rep(3e6) pcall(function() s = {joined} end)"),
    );
}

#[test]
fn nothing_runs_after_the_host_has_halted_a_script() {
    let mut server = Server::default();
    for catch in ["pcall(f)", "xpcall(f, set)", "coroutine.resume(coroutine.create(f))"] {
        let body = format!(
            "local function f() redis.pcall('halt') end
             local function set() redis.call('set', 'k', 1) end {catch} set()"
        );
        assert_eq!(server.run(&body), Err(Halt::ByHost));
    }
    assert!(server.store.0.is_empty());
}

#[test]
#[should_panic = "the host is broken"]
fn a_script_cannot_swallow_a_panic_of_the_host() {
    let _ = Server::default().run("pcall(redis.call, 'panic')");
}

#[test]
fn what_is_too_deep_or_too_many_is_an_error() {
    let mut server = Server::default();
    for body in [
        "local t = {} t[1] = t return t",
        "local t = {} t.map = {t} return t",
        "cmsgpack.unpack(('\\145'):rep(1e5))",
        "cmsgpack.unpack(('\\161a'):rep(9000))",
        "struct.unpack(('c'):rep(9000), ('a'):rep(9000))",
        "local t = {} for i = 1, 7990 do t[i] = 'a' end cmsgpack.pack(unpack(t)) error()",
        "local function f() string.gsub('a', 'a', f) end f()",
        "local function f() coroutine.wrap(f)() end f()",
        "local t = {} t.t = t cjson.encode_max_depth(1e9)
         local function f(n) if n > 0 then assert(pcall(f, n - 1)) end cjson.encode(t) end f(190)",
        "unpack({}, -2^31, 2^31 - 1)",
        "cjson.decode(('['):rep(1e5))",
        "local t = {} t[1] = t cjson.encode(t)",
        "\x1bLua",
        &"(".repeat(1000),
    ] {
        assert!(server.eval(body).contains("-ERR"), "{body}");
    }
    assert_eq!(server.eval("return #('a'):rep(1e5):match(('a?'):rep(1e5))"), ":100000");
}

#[test]
fn no_script_leaves_anything_for_the_next() {
    let mut server = Server::default();
    for table in [
        "_G",
        "math",
        "getmetatable('')",
        "getmetatable('').__index",
        "getmetatable(_G)",
        "select(2, pairs(redis))",
        "rawget(_G, 'bit')",
        "loadstring('return _G')()",
    ] {
        for change in ["t.x = 1", "rawset(t, 1, 1)", "setmetatable(t, {})", "table.insert(t, 1)"] {
            let reply = server.eval(&format!("local t = {table} {change}"));
            assert!(reply.contains("Attempt to modify a readonly table"), "{table} {change}");
        }
    }
    for name in ["getfenv", "setfenv", "newproxy", "debug", "io", "require", "print"] {
        assert!(server.eval(&format!("return {name}")).contains("nonexistent global"), "{name}");
    }
    server.eval("cjson.encode_max_depth(1) KEYS[1] = 'left'");
    assert_eq!(server.eval("return cjson.encode({KEYS})"), "$4 [{}]");
}

/// An emptied table keeps its room and the names of its fields, so none may serve twice.
#[test]
fn the_tables_of_a_run_are_new() {
    let mut server = Server::default();
    for table in ["KEYS", "ARGV", "redis.call('set', 'k', 'v')"] {
        let knows = "return pcall(next, t, 'secret') and 1 or 0";
        assert_eq!(
            server.eval(&format!("local t = {table} t.secret = 1 t.secret = nil {knows}")),
            ":1"
        );
        assert_eq!(server.eval(&format!("local t = {table} {knows}")), ":0", "{table}");
    }
}

#[test]
fn work_that_is_not_counted_is_halted_by_the_clock() {
    assert_exceeds("time", "local s = ('0'):rep(1e6) while true do local _ = s + 0 end");
}
