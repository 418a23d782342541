//! TLS to clients and mutual TLS to services, with certificates that change.

use synod_testkit::certificates::Authority;
use synod_testkit::clients::is_installed;

use super::setup::{Setup, assert_contains, curl, stdout, until};

#[test]
fn certificates_are_verified_on_both_sides_and_reloaded() {
    if !is_installed("curl") {
        return;
    }
    let setup = Setup::new();
    let [trusted, other] = ["ca", "other"].map(|name| Authority::new(name, setup.0.folder()));
    other.sign("site", &["127.0.0.1"]);
    other.sign("client", &[]);
    trusted.sign("service", &["web.internal"]);
    let _backend = setup.backend("a", "");
    // A second gateway is the service that requires client certificates.
    let service =
        setup.gateway("--tls-cert service.pem --tls-key service.key --tls-client-ca ca.pem");
    setup.run(&format!("services register secure {}", service.address));
    let secure = "service = 'secure', tls = true";
    setup.apply(&format!(
        "route = [{{ name = 'inner', headers.via = '*', service = 'web' }},
          {{ name = 'wrong-name', path = '/wrong', {secure} }},
          {{ name = 'h2', path = '/h2', {secure}, tls_server_name = 'web.internal', http2 = true }},
          {{ name = 'h1', {secure}, tls_server_name = 'web.internal' }}]"
    ));
    let gateway = setup.gateway(
        "--tls-cert site.pem --tls-key site.key --upstream-cacert ca.pem --upstream-cert client.pem \
         --upstream-key client.key",
    );
    let get = |rest: &str| {
        curl(&format!("-i --cacert {} https://{}{rest}", trusted.file, gateway.address))
    };
    assert_eq!(get("/").output().unwrap().status.code(), Some(60), "curl does not trust it");
    trusted.sign("site", &["127.0.0.1"]);
    assert_contains(&stdout(&mut get("/")), "HTTP/2 50");
    trusted.sign("client", &[]);
    until("mutual TLS", || stdout(&mut get("/")).contains("HTTP/2 200"));
    let response = stdout(&mut get("/h2 --http1.1"));
    for part in ["HTTP/1.1 200", "got-via: 2 synod", "got-x-forwarded-proto: https"] {
        assert_contains(&response, part);
    }
    assert_contains(&stdout(&mut get("/wrong")), "unreachable");
}

#[test]
fn unsafe_or_incomplete_flags_are_refused() {
    let setup = Setup::new();
    for (flags, message) in [
        ("0.0.0.0:0", "--insecure"),
        ("https://127.0.0.1:0", "requires a certificate"),
        ("127.0.0.1:0 --upstream-cacert missing.pem", "missing.pem"),
        ("127.0.0.1:0 --access-log missing/log", "missing/log"),
    ] {
        assert_contains(&setup.fail(&format!("gateway --listen {flags}")), message);
    }
}
