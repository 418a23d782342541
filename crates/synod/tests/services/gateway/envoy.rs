//! Synod as Envoy's control plane: against Envoy's own schemas and validation rules, and against Envoy itself
//! where it is installed.

use std::net::TcpStream;
use std::process::Command;

use synod_testkit::clients::{build_go, required, works};
use synod_testkit::port::Ports;
use synod_testkit::{fixture, leave_out};

use super::client::Connection;
use super::setup::{Setup, until};

#[test]
fn resources_are_valid_for_envoy_and_the_rest_is_reported() {
    let Some(client) =
        required("go-control-plane", build_go("github.com/cncf/xds/go", "xds-go/envoy"))
    else {
        return;
    };
    let setup = Setup::new();
    setup.run("services register web 127.0.0.1:8001 --weight 3 --tag http2");
    let mut client = setup.start(Command::new(client).arg(setup.0.endpoints()));
    assert_eq!(
        client.wait_for_output(|printed| printed.ends_with("done\n")),
        "web: HTTP/2 true, endpoints from ADS\n127.0.0.1:8001 weight 3\n\
         web: HTTP/2 true, endpoints from control\n127.0.0.1:8001 weight 3\n\
         0 listeners\nincremental: Unimplemented\ndone\n"
    );
    until("the report", || {
        let report =
            String::from_utf8(setup.command("xds status").output().unwrap().stdout).unwrap();
        ["v3.Listener", "v3.Secret", "incremental ADS"].iter().all(|part| report.contains(part))
    });
}

#[test]
fn envoy_follows_the_registry_with_and_without_ads() {
    if !works("envoy", &["--version"]) {
        return leave_out("Envoy itself: `envoy` is not on the PATH", "SYNOD_TEST_REQUIRE_ENVOY");
    }
    let example = std::fs::read_to_string(fixture("../../../docs/examples/envoy.yaml")).unwrap();
    let without_ads = example
        .replace("  cds_config: { ads: {} }\n", "")
        .replace("  ads_config:\n", "  cds_config:\n   api_config_source:\n");
    assert_ne!(example, without_ads);
    for bootstrap in [example, without_ads] {
        let (setup, port) = (Setup::new(), Ports::claim(1));
        let old = setup.backend("old", "");
        let node_port = setup.0.endpoints().replace("127.0.0.1:", "port_value: ");
        let bootstrap = bootstrap.replace("port_value: 2379", &node_port);
        setup.write(
            "envoy.yaml",
            bootstrap.replace("port_value: 8080", &format!("port_value: {}", port.number(0))),
        );
        let flags = ["-c", "envoy.yaml", "--disable-hot-restart", "--concurrency", "1"];
        let _envoy = setup.start(Command::new("envoy").args(flags).current_dir(setup.0.folder()));
        until("Envoy", || TcpStream::connect(port.address(0)).is_ok());
        let get = || Connection::open(&port.address(0)).send("GET /", "", "").reply();
        until("the first instance", || get().instance() == "old");
        let _new = setup.backend("new", "--tag http2");
        until("the second instance", || get().instance() == "new");
        setup.run("services drain old --wait");
        drop(old);
        assert!((0..20).all(|_| get().instance() == "new"));
        setup.run("services deregister old");
        until("HTTP/2", || get().header("got").ends_with("HTTP/2.0"));
        setup.run("xds status");
    }
}
