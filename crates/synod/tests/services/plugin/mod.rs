//! Embedded servers with the protocol in `greeter.rs`, as a browser and the stock binary see them.

mod greeter;

use std::net::TcpStream;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use synod::plugin::{Page, PageError, PageRequest, Protocol, Section, Service, text};
use synod::server::{Builder, ConfigError, Server, Tuning, settings};
use synod_testkit::port::Ports;
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, http, synod, wait_for};

use greeter::{KEY, LIMIT, LISTENER, PAGE};

#[test]
fn a_protocol_adds_a_port_a_setting_a_route_a_page_and_a_check() {
    let data = tempfile::tempdir().unwrap();
    assert!(with_greeter(data.path(), "n1").set(&LIMIT, 0).is_err());
    let server = with_greeter(data.path(), "n1").start().unwrap();
    let browser = browser(&server);
    greet(&server);
    assert_eq!(browser.get("/greetings").is(200).html, "1\n");
    let (code, report) =
        doctor(&server, &[], "PROBLEM  The greeter is at its limit on 1 of 1 nodes.");
    assert!(code == 1 && report.contains("Reset it in the console."), "{report}");

    browser.get("/console/greeter?name=%3Cb%3E").assert_contains("Hello &lt;b&gt;.");
    browser.with("Origin", "http://other.test").post(PAGE, &[]).is(403);
    browser.get("/jobs").assert_contains(">Alerts</a><a href='/console/greeter'>Greeter</a>");
    let page = browser.get("/").follow("Greeter").assert_contains("Greetings: 1.");
    assert!(page.head.contains("default-src 'none'"), "{}", page.head);
    page.press("Reset", &[]).assert_contains("Count reset.").assert_contains("Greetings: 0.");
    assert_eq!(doctor(&server, &[], "No problems found").0, 0);
}

#[test]
fn pages_and_checks_need_a_user_with_permission() {
    let data = tempfile::tempdir().unwrap();
    let server = with_greeter(data.path(), "n1").protocol(ONLY_A_PAGE).start().unwrap();
    let nobody = browser(&server);
    greet(&server);
    let auth = |path: &str, body: Value| {
        let sent =
            http::send(&nobody.address, "POST", &format!("/v3/auth/{path}"), &body.to_string());
        assert!(matches!(sent, Some((200, _))), "{path}: {sent:?}");
    };
    let [root, reader, other] = ["root", "reader", "other"].map(|name| {
        auth("user/add", json!({ "name": name, "password": "pw" }));
        auth("role/add", json!({ "name": name }));
        auth("user/grant", json!({ "user": name, "role": name }));
        nobody.logged_in(&format!("{name}:pw"))
    });
    let permission = json!({ "permType": "READ", "key": STANDARD.encode(KEY) });
    auth("role/grant", json!({ "name": "reader", "perm": permission }));
    auth("enable", json!({}));

    doctor(&server, &["--user", "reader:pw"], "at its limit");
    let (_, report) = doctor(&server, &["--user", "other:pw"], "Could not check greetings");
    assert!(report.contains(KEY) && !report.contains("at its limit"), "{report}");
    for (user, reading, as_root) in
        [(&nobody, 401, 401), (&other, 403, 403), (&reader, 200, 403), (&root, 200, 200)]
    {
        user.get(PAGE).is(reading);
        user.get("/greetings").is(reading);
        user.post(PAGE, &[]).is(as_root);
        user.get("/console/plain").is(as_root);
    }
}

#[test]
fn a_check_runs_on_each_node_that_has_it_and_needs_no_leader() {
    let (data, ports) = (tempfile::tempdir().unwrap(), Ports::claim(3));
    let members = [0, 1, 2].map(|index| format!("n{index}=http://{}", ports.address(index)));
    let [first, second, stock] = [0, 1, 2].map(|index| {
        let name = format!("n{index}");
        let data = data.path().join(&name);
        let builder = if index < 2 { with_greeter(&data, &name) } else { Builder::new(data, name) };
        let builder = builder.set_text("listen-peer", ports.address(index)).unwrap();
        builder.set_text("initial-cluster", members.join(",")).unwrap().start().unwrap()
    });
    assert!([&first, &second, &stock].iter().all(|server| server.wait_ready(TIMEOUT)));
    greet(&first);
    doctor(&stock, &[], "at its limit on 1 of 2 nodes");
    greet(&second);
    let (_, report) = doctor(&stock, &[], "at its limit on 2 of 2 nodes");
    assert_eq!(report.matches("at its limit").count(), 1, "{report}");

    second.stop().unwrap();
    stock.stop().unwrap();
    let (_, report) = doctor(&first, &[], "The cluster has no leader");
    assert!(report.contains("at its limit on 1 of 1 nodes"), "{report}");
}

#[test]
fn two_pages_with_one_path_keep_the_server_from_starting() {
    let data = tempfile::tempdir().unwrap();
    let builder = Builder::new(data.path(), "n1").protocol(ONLY_A_PAGE).protocol(ONLY_A_PAGE);
    let error = builder.start().unwrap_err().to_string();
    assert_eq!(error, "page /console/plain needs its own path below /console/");
}

#[test]
fn typed_settings_mean_what_their_flags_do() -> Result<(), ConfigError> {
    let port = |number: u16| vec![format!("127.0.0.1:{number}")];
    let mut tuning = Tuning::NONE;
    tuning.fast_failover = true;
    let typed = Builder::new("data", "n1")
        .set(&settings::LISTEN_REDIS, port(1))?
        .set(&settings::LISTEN_KAFKA, port(2))?
        .set(&settings::LISTEN_MYSQL, port(3))?
        .set(&settings::LISTEN_CONSUL, port(4))?
        .set(&settings::LISTEN_DNS, port(5))?
        .set(&settings::LISTEN_GATEWAY, port(6))?
        .set(&settings::LISTEN_GATEWAY_TCP, port(7))?
        .set(&settings::ADVERTISE_REDIS, "127.0.0.1:8".into())?
        .set(&settings::ADVERTISE_KAFKA, "127.0.0.1:9".into())?
        .set(&settings::OPEN_DNS, true)?
        .set(&settings::GATEWAY_THREADS, 3)?
        .set(&settings::SELF_TUNING, tuning)?;
    let mut written = Builder::new("data", "n1")
        .set_text("open-dns", "true")?
        .set_text("gateway-threads", "3")?
        .set_text("self-tuning", "fast-failover")?
        .set_text("advertise-redis", "127.0.0.1:8")?
        .set_text("advertise-kafka", "127.0.0.1:9")?;
    let names = ["redis", "kafka", "mysql", "consul", "dns", "gateway", "gateway-tcp"];
    for (name, number) in names.iter().zip(1..) {
        written = written.set_text(&format!("listen-{name}"), &port(number)[0])?;
    }
    assert_eq!(format!("{typed:?}"), format!("{written:?}"));
    assert!(typed.set(&settings::GATEWAY_THREADS, 0).is_err());
    Ok(())
}

#[test]
fn a_protocol_serves_http_on_its_own_port() {
    const WEB: Protocol = Protocol {
        listeners: &[LISTENER],
        ..Protocol::new(|context, sockets| {
            let routes = axum::Router::new().fallback(|| async { "hello" });
            context.serve_port(&LISTENER, routes, sockets)
        })
    };
    let data = tempfile::tempdir().unwrap();
    let builder = Builder::new(data.path(), "n1").protocol(WEB);
    let builder = builder.set(&LISTENER.addresses(), vec!["127.0.0.1:0".into()]).unwrap();
    let server = builder.start().unwrap();
    assert!(server.wait_ready(TIMEOUT));
    let address = server.discovery_addresses().of(&LISTENER)[0].to_string();
    assert_eq!(WebClient::at(&address).get("/").is(200).html, "hello");
}

/// Says nothing about permissions.
const ONLY_A_PAGE: Protocol = Protocol::new(|context, _| {
    Section::new("Plain", "/console/plain", plain_page).register(context);
    Ok(Service::default())
});

async fn plain_page(_: &PageRequest) -> Result<Page, PageError> {
    Ok(Page::new("Plain", text("private")))
}

fn with_greeter(data: &Path, name: &str) -> Builder {
    let builder = Builder::new(data, name).protocol(greeter::PROTOCOL);
    builder.set(&LIMIT, 1).unwrap().set_text("listen-greeter", "127.0.0.1:0").unwrap()
}

fn browser(server: &Server) -> WebClient {
    assert!(server.wait_ready(TIMEOUT));
    WebClient::at(&server.info().client_addresses[0].to_string())
}

fn greet(server: &Server) {
    let socket = TcpStream::connect(server.discovery_addresses().of(&LISTENER)[0]).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(std::io::read_to_string(socket).unwrap(), "hello\n");
}

/// Repeats `synod doctor` until it prints `words`, and returns its exit code and output.
fn doctor(server: &Server, flags: &[&str], words: &str) -> (i32, String) {
    let endpoint = server.info().client_addresses[0].to_string();
    wait_for(words, TIMEOUT, || {
        let output = synod(&["doctor", "--endpoints", &endpoint]).args(flags).output().unwrap();
        let report = String::from_utf8(output.stdout).unwrap();
        report.contains(words).then(|| (output.status.code().unwrap(), report))
    })
}
