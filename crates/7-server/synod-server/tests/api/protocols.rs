//! A protocol that the server does not know gets its port, setting, routes and metrics by declaring them.

use std::io;

use axum::Router;
use axum::routing::get;
use prometheus_client::metrics::counter::Counter;
use synod_server::protocol::{
    Context, Listener, Protocol, Security, Service, Setting, SettingKind, Sockets, Transport,
};
use synod_server::{ExtraOptions, OptionsError, Server, ServerError, ServerOptions};
use tempfile::TempDir;

use crate::common::{PATIENCE, http_get};

const GREETER: Protocol = Protocol { listeners: &[LISTENER], settings: &[GREETING], start };

const LISTENER: Listener = Listener {
    name: "greeter",
    listen: Setting::new("listen-greeter", SettingKind::Addresses, "Addresses to greet on"),
    advertise: None,
    schemes: &[("greet", "http"), ("greets", "https")],
    transport: Transport::Tcp,
    security: Security::ClientTls,
    default_port: None,
};

const GREETING: Setting = Setting::new(
    "greeting",
    SettingKind::Choice { value_name: "WORD", choices: &[("hello", ""), ("hi", "")] },
    "The first word of the response",
);

fn start(context: &Context, sockets: &mut Sockets) -> io::Result<Service> {
    let text =
        format!("{} from {}", context.settings.get(&GREETING).unwrap_or("hello"), context.name);
    let count: Counter = Counter::default();
    context.metrics.with(|registry| registry.register("greetings", "Greetings", count.clone()));
    let greet = move || {
        count.inc();
        std::future::ready(text)
    };
    let routes = Router::new().route("/greet", get(greet));
    let sockets = sockets.take_tcp(&LISTENER);
    let own_port = context.serve_http(context.port_options.clone(), routes.clone(), sockets)?;
    Ok(Service::new(routes).merge(own_port))
}

fn with_greeter(address: &str) -> ExtraOptions {
    let mut extra = ExtraOptions::default();
    extra.protocols.push(GREETER);
    extra.set("listen-greeter", address).unwrap();
    extra
}

#[tokio::test]
async fn a_declared_protocol_is_served_with_its_setting() {
    let data = TempDir::new().unwrap();
    let mut extra = with_greeter("greet://127.0.0.1:0");
    extra.set("greeting", "hi").unwrap();
    assert!(extra.set("greeting", "bye").is_err() && extra.set("farewell", "bye").is_err());
    let server = Server::start_with(ServerOptions::new(data.path(), "n1"), extra).unwrap();
    assert!(server.wait_ready(PATIENCE));
    let own = server.discovery_addresses().of(&LISTENER)[0];
    let client = server.info().client_addresses[0];
    for address in [own, client] {
        assert_eq!(http_get(address, "/greet").await, (200, "hi from n1".to_owned()));
    }
    assert_eq!(http_get(own, "/version").await.0, 404);
    assert!(http_get(client, "/metrics").await.1.contains("greetings_total 2"));
    server.stop().unwrap();
}

#[test]
fn a_declared_listener_follows_the_rules_of_the_client_port() {
    let data = TempDir::new().unwrap();
    let refusal = |address| match Server::start_with(
        ServerOptions::new(data.path(), "n1"),
        with_greeter(address),
    ) {
        Err(ServerError::Options(error)) => error,
        other => panic!("{address}: {other:?}"),
    };
    assert!(matches!(refusal("0.0.0.0:0"), OptionsError::InsecureAddress { .. }));
    assert!(matches!(refusal("greets://127.0.0.1:0"), OptionsError::NoCertificate { .. }));
    assert!(matches!(refusal("127.0.0.1"), OptionsError::BadAddress { .. }));
}

#[test]
fn the_released_fields_open_their_ports() {
    let data = TempDir::new().unwrap();
    let mut options = ServerOptions::new(data.path(), "n1");
    options.listen_redis = vec!["redis://127.0.0.1:0".into(); 2];
    options.listen_dns = vec!["127.0.0.1:0".into()];
    let server = Server::start(options).unwrap();
    let bound = server.discovery_addresses();
    assert_eq!([bound.redis.len(), bound.dns.len(), bound.consul.len()], [2, 1, 0]);
}

#[tokio::test]
async fn a_disabled_worker_has_no_routes_but_keeps_its_pages_and_metrics() {
    let mut metric_counts = Vec::new();
    for (enabled, status) in [(true, 400), (false, 404)] {
        let data = TempDir::new().unwrap();
        let mut options = ServerOptions::new(data.path(), "n1");
        options.jobs.enabled = enabled;
        let server = Server::start(options).unwrap();
        assert!(server.wait_ready(PATIENCE));
        let client = server.info().client_addresses[0];
        assert_eq!(http_get(client, "/jobs/v1/ab-1/map/m000003/2?partitions=9").await.0, status);
        assert_eq!(http_get(client, "/jobs/app.js").await.0, 200);
        metric_counts
            .push(http_get(client, "/metrics").await.1.matches("# TYPE synod_job").count());
    }
    assert!(metric_counts[0] > 0 && metric_counts[0] == metric_counts[1], "{metric_counts:?}");
}
