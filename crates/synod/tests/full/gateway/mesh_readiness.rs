//! `/ready` of proxies that leave the mesh.

use std::fs::File;

use synod_testkit::http;

use super::backend::Backend;
use super::setup::{Gateway, Setup, stdout, until};

#[test]
fn a_proxy_is_not_ready_while_its_password_is_refused() {
    let (setup, app) = (Setup::new(), Backend::start("a"));
    let with_password = |line: &str, password: &str| {
        setup.write("password", password);
        let input = File::open(setup.0.folder().join("password")).unwrap();
        stdout(setup.command(&format!("{line} --new-password-stdin")).stdin(input));
    };
    setup.run("mesh grant web --rules");
    with_password("users create root", "pw");
    with_password("users create web --role web", "pw");
    setup.run("auth enable");
    setup.run("mesh allow web web --user web:pw");
    let proxies =
        [setup.callee("web", &app.address, "--user web:pw"), setup.caller("web", "--user web:pw")];
    assert_eq!(proxies[1].get("/").status, 200);
    for (password, status) in [("other", 503), ("pw", 200)] {
        with_password("users alter web --user root:pw", password);
        for proxy in &proxies {
            wait_for_readiness(proxy, status, "ready");
        }
    }
}

#[test]
fn a_proxy_is_not_ready_without_its_registration_or_identity() {
    let (mut setup, app) = (Setup::new(), Backend::start("a"));
    let web = setup.callee("web", &app.address, "");
    let (shop, expiring) = (setup.caller("shop", ""), setup.caller("shop", "--identity-ttl 10s"));
    wait_for_readiness(&web, 200, "ready");
    setup.0.nodes[0].kill();
    wait_for_readiness(&web, 503, "registration");
    wait_for_readiness(&expiring, 503, "identity");
    wait_for_readiness(&shop, 200, "ready");
}

fn wait_for_readiness(proxy: &Gateway, status: u16, part: &str) {
    until(&format!("{status} with {part:?}"), || {
        let answer = http::get(&proxy.ports.address(1), "/ready");
        answer.is_some_and(|(own, text)| own == status && text.contains(part))
    });
}
