//! Two gateways get certificates from pebble. Its DNS server resolves every name to 127.0.0.1.

use std::net::{TcpStream, UdpSocket};
use std::process::Command;

use serde_json::json;
use synod_testkit::certificates::Authority;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, http, wait_for};

use super::mesh_setup::TlsClient;
use super::setup::{Gateway, Setup, assert_contains, curl, stdout, until};

struct Pebble {
    server: Process,
    _dns: Process,
    /// ACME, management, the DNS server's management, and the port to which challenges go.
    ports: Ports,
}

impl Pebble {
    fn start(setup: &Setup) -> Pebble {
        let ports = Ports::claim(4);
        let [acme, management, dns_management] = [0, 1, 2].map(|index| ports.address(index));
        // A claimed port is not free for UDP.
        let dns = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let own = Authority::new("ca", setup.0.folder()).sign("pebble", &["127.0.0.1"]);
        let config = json!({"pebble": {
            "listenAddress": acme, "managementListenAddress": management,
            "certificate": own.certificate, "privateKey": own.key,
            "httpPort": ports.number(3), "tlsPort": ports.number(3),
            "certificateValidityPeriod": 30, "domainBlocklist": ["blocked.test"],
        }});
        setup.write("pebble.json", config.to_string());
        let mut resolver = Command::new("pebble-challtestsrv");
        resolver.args(["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6="]);
        let resolver = setup.start(resolver.args(["-dns01", &dns, "-management", &dns_management]));
        let mut server = Command::new("pebble");
        server.args(["-config", "pebble.json", "-dnsserver", &dns]).current_dir(setup.0.folder());
        server.envs([
            ("PEBBLE_VA_NOSLEEP", "1"),
            ("PEBBLE_AUTHZREUSE", "0"),
            ("PEBBLE_WFE_NONCEREJECT", "0"),
        ]);
        let server = setup.start(&mut server);
        for address in [&acme, &management, &dns_management] {
            until("pebble", || TcpStream::connect(address).is_ok());
        }
        stdout(
            curl(&format!("--cacert ca.pem -o root.pem https://{management}/roots/0"))
                .current_dir(setup.0.folder()),
        );
        Pebble { server, _dns: resolver, ports }
    }

    fn gateway(&self, setup: &Setup, domains: &str, gets_challenges: bool) -> Gateway {
        let port = if gets_challenges { self.ports.number(3) } else { 0 };
        setup.gateway(&format!(
            "--listen http://127.0.0.1:{port} --acme-directory https://{}/dir --acme-cacert ca.pem \
             --acme-accept-terms --acme-email admin@shop.test --acme-domains {domains}",
            self.ports.address(0)
        ))
    }

    fn issued(&self) -> usize {
        self.server.stdout().matches("Issued certificate").count()
    }
}

fn certificate(gateway: &Gateway) -> Option<Vec<u8>> {
    let mut client = TlsClient::open(&gateway.address, "shop.test", b"");
    assert_eq!(client.get("/")?, 200);
    Some(client.0.get_ref().conn.peer_certificates()?[0].to_vec())
}

/// Waits until all serve one certificate other than `old`. With an old one, every request must succeed.
fn next_certificate(gateways: &[Gateway], old: &[u8]) -> Vec<u8> {
    wait_for("a new certificate", TIMEOUT, || {
        let served = Vec::from_iter(gateways.iter().map(certificate));
        assert!(old.is_empty() || !served.contains(&None));
        served[0].clone().filter(|new| new != old && served.iter().all(|own| *own == served[0]))
    })
}

#[test]
fn one_gateway_orders_and_renews_and_both_serve_the_certificate() {
    let setup = Setup::new();
    let (pebble, _backend) = (Pebble::start(&setup), setup.backend("a", ""));
    setup.route("redirect_to_https = true");
    let mut gateways = [true, false].map(|is_asked| pebble.gateway(&setup, "Shop.test", is_asked));
    let first = next_certificate(&gateways, &[]);
    assert_eq!(pebble.issued(), 1);
    let second = next_certificate(&gateways, &first);
    for gateway in &gateways {
        let mut get = curl(&format!(
            "-i --cacert root.pem --connect-to ::{} https://shop.test",
            gateway.address
        ));
        assert_contains(&stdout(get.current_dir(setup.0.folder())), "HTTP/2 200");
    }
    gateways[1] = pebble.gateway(&setup, "shop.test", false);
    assert_eq!((certificate(&gateways[1]), pebble.issued()), (Some(second), 2));
    assert!(!setup.run("get synod/ --prefix --json").contains("PRIVATE KEY"));
}

#[test]
fn a_failed_order_is_reported_and_repeated_and_another_gateway_answers_its_challenge() {
    let setup = Setup::new();
    let (pebble, _backend) = (Pebble::start(&setup), setup.backend("a", ""));
    setup.route("");
    let ordering = pebble.gateway(&setup, "blocked.test,shop.test", false);
    until("both errors", || ordering.process.stderr().matches("cannot get a cert").count() >= 2);
    // A gateway logs an error before it stores it.
    until("both errors in the listing", || {
        let listed = setup.run("gateway certificates");
        listed.contains("error:connection") && listed.contains("error:rejectedIdentifier")
    });
    let failing = r#"synod_certificate_status{certificate="acme/blocked.test",status="failing"}"#;
    until("the metric", || {
        http::get(&ordering.ports.address(1), "/metrics")
            .is_some_and(|(_, all)| all.contains(failing))
    });
    until("the finding", || {
        let printed = setup.command("doctor").output().unwrap().stdout;
        String::from_utf8_lossy(&printed)
            .contains("`acme/blocked.test` cannot be loaded or renewed")
    });
    let _answering = pebble.gateway(&setup, "blocked.test", true);
    next_certificate(&[ordering], &[]);
    assert_contains(&setup.fail("gateway --acme-domains shop.test"), "--acme-directory");
}
