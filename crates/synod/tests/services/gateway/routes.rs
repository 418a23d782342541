//! Route files: checked, applied, changed and rolled back.

use synod_testkit::etcdctl::Etcdctl;

use super::setup::{Setup, assert_contains, until};

fn routes_to(tag: &str) -> String {
    format!(
        "# Größe\n[[route]]\nname = 'api'\npath_prefix = '/api'\nstrip_prefix = true\n\
         targets = [{{ service = 'web', tag = '{tag}' }}]\n"
    )
}

#[test]
fn routes_change_and_roll_back_on_open_connections() {
    let mut setup = Setup::new();
    let (old, _new) = (setup.backend("old", "--tag v1"), setup.backend("new", "--tag v2"));
    let gateway = setup.gateway("");
    until("its status", || setup.run("gateway status").contains(&gateway.address));
    assert_contains(&setup.fail("gateway rollback"), "no routes have been applied");
    assert_eq!(setup.apply(&routes_to("v1")), "version 1 applied; 1 gateway uses it\n");
    let (mut connection, mut held) = (gateway.connect(), gateway.connect());
    let mut get = || connection.send("GET /api/x?y", "", "").reply();
    assert_eq!(get().header("got"), "GET /x?y HTTP/1.1");
    assert_eq!(gateway.get("/api;x").error(), (400, "malformed-request"));
    held.send("POST /api/hold", "", "");
    old.wait_for_held(1);

    setup.apply(&routes_to("v2"));
    assert_eq!(get().instance(), "new");
    old.release();
    assert_eq!(held.reply().instance(), "old");
    assert_contains(&setup.run("gateway rollback"), "version 3 applied");
    assert_eq!(get().instance(), "old");
    assert_contains(&setup.run("gateway history"), "rollback to 1");
    assert_eq!(setup.run("gateway routes 2"), routes_to("v2"));
    assert_contains(&setup.fail("gateway rollback 9"), "no version 9");

    setup.run("put synod/gateway/routes garbage");
    until("the error", || setup.fail("gateway status").contains("the stored routes are invalid"));
    assert_eq!(get().instance(), "old");
    assert_contains(&setup.run("gateway rollback 2"), "version 4 applied");
    setup.0.nodes[0].kill();
    assert_eq!(get().instance(), "new");
}

#[test]
fn a_file_applies_however_it_was_saved_or_changes_nothing() {
    let setup = Setup::new();
    let _backend = setup.backend("a", "--tag v1");
    let text = routes_to("v1");
    setup.apply(&text);
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |order: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(order).collect();
    let latin1: Vec<u8> = text.chars().map(|one| one as u8).collect();
    for bytes in [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), windows.clone().into(), latin1]
    {
        setup.write("saved.toml", bytes);
        assert_contains(&setup.run("gateway check saved.toml"), "web[v1]");
        assert_contains(&setup.run("gateway apply saved.toml"), "version 1 unchanged");
    }
    for (contents, message) in [
        (text.replace("strip_prefix", "strip"), "bad.toml: line 5: unknown field `strip`"),
        (String::new(), "has no routes"),
        ("\0\0\0\0".into(), "save it as UTF-8"),
        ("#".repeat(600_000), "512 KiB"),
        (routes_to("v2"), "no instance of web[v2]"),
    ] {
        setup.write("bad.toml", contents);
        assert_contains(&setup.fail("gateway apply bad.toml"), message);
    }
    assert_eq!(setup.run("gateway routes"), text);
    assert_contains(&setup.run("gateway apply bad.toml --force"), "version 2 applied");
}

#[test]
fn a_gateway_runs_with_the_documented_permissions_and_cannot_change_routes() {
    let setup = Setup::new();
    let Some(etcdctl) = Etcdctl::find(&setup.0.endpoints()) else { return };
    let _backend = setup.backend("a", "");
    setup.route("rate_limit.requests = 1000");
    for line in [
        "user add root:r",
        "user grant-role root root",
        "user add other:o",
        "user add edge:e",
        "role add edge",
        "user grant-role edge edge",
        "role grant-permission edge read synod/services/ --prefix",
        "role grant-permission edge read synod/gateway/routes",
        "role grant-permission edge readwrite synod/gateway/live/ --prefix",
        "role grant-permission edge readwrite synod/routers// --prefix",
        "auth enable",
    ] {
        etcdctl.run(&line.split(' ').collect::<Vec<_>>());
    }
    let gateway = setup.gateway("--user edge:e");
    until("a response", || gateway.get("/").status == 200);
    setup.write("other.toml", routes_to("v1"));
    assert_contains(&setup.fail("gateway apply other.toml --force --user edge:e"), "permission");
    assert_contains(&setup.fail("gateway --listen 127.0.0.1:0 --user other:o"), "permission");
}
