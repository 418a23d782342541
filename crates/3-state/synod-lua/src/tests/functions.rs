//! Loading, replacing and calling libraries.

use crate::Entry;

use crate::tests::{Server, shown};

impl Server {
    fn load(&mut self, name: &str, source: &str, replace: bool) -> String {
        let code = format!("#!lua name={name}\n{source}");
        self.scripts.load_library(code.as_bytes(), replace).unwrap_or_else(|error| shown(&error))
    }

    fn fcall(&mut self, name: &str) -> String {
        let entry = Entry::Function(name.as_bytes());
        shown(&self.scripts.run(entry, &["k".into()], &["v".into()], &mut self.store).unwrap())
    }
}

#[test]
fn a_function_gets_keys_and_arguments_and_is_found_in_any_case() {
    let mut server = Server::default();
    let source =
        "redis.register_function{function_name='Join', description='d', flags={'no-writes'},
                  callback=function(keys, args) return redis.call('echo', keys[1] .. args[1]) end}";
    assert_eq!(server.load("lib", source, false), "lib");
    assert_eq!(server.fcall("jOIN"), "$2 kv");
    let function = &server.scripts.libraries().next().unwrap().functions[0];
    assert_eq!((&*function.name, function.description.as_deref()), ("Join", Some("d")));
    assert!(function.flags.no_writes);
}

#[test]
fn libraries_and_scripts_written_for_valkey_find_the_global_server() {
    let mut server = Server::default();
    let source = "server.log(server.LOG_NOTICE, server.SERVER_NAME, redis.VALKEY_VERSION)
        server.register_function('f', function(keys) return server.call('echo', keys[1]) end)";
    assert_eq!(server.load("lib", source, false), "lib");
    assert_eq!(server.fcall("f"), "$1 k");
    assert_eq!(server.eval("return server.call('echo', server.VALKEY_VERSION)"), "$5 9.1.0");
    assert!(server.eval("server.call = nil").contains("Attempt to modify a readonly table"));
}

#[test]
fn a_library_is_replaced_whole_or_not_at_all() {
    let mut server = Server::default();
    let with = |name| format!("redis.register_function('{name}', function() return 1 end) ");
    server.load("lib", &with("f"), false);
    assert_eq!(server.load("lib", &with("g"), false), "-ERR Library 'lib' already exists");
    assert_eq!(server.load("other", &with("f"), true), "-ERR Function f already exists");
    for (source, why) in [
        ("", "No functions registered"),
        ("?", "Error compiling function: user_function:2"),
        ("redis.call('get', 'k')", "nonexistent global variable 'call'"),
        ("math.random()", "nonexistent global variable 'math'"),
        ("while true do end", "FUNCTION LOAD timeout"),
        (&with("g").repeat(2), "Function already exists in the library"),
        (&with("g h"), "names can only contain"),
    ] {
        let refusal = server.load("lib", source, true);
        assert!(refusal.contains(why), "{refusal}");
        assert_eq!(server.fcall("f"), ":1");
    }
    server.load("lib", &with("g"), true);
    assert_eq!([server.fcall("f"), server.fcall("g")], ["-ERR Function not found", ":1"]);
}
