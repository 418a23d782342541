//! A protocol from outside the server's crates, with a port, a setting, a route, a page and a check.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use axum::Router;
use axum::extract::Request;
use axum::routing::get;
use synod::plugin::{
    ApiGuard, Check, Context, Finding, Link, Listener, Page, PageError, PageRequest, Protocol,
    Section, Security, Service, Setting, SettingKind, Sockets, TcpPort, Transport, button,
    declare_settings, html, json_response, setting_type,
};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

pub const PROTOCOL: Protocol = Protocol { listeners: &[LISTENER], settings: SETTINGS, start };

pub const LISTENER: Listener = Listener {
    name: "greeter",
    listen: Setting::new("listen-greeter", SettingKind::Addresses, "Addresses to greet on"),
    advertise: None,
    schemes: &[],
    transport: Transport::Tcp,
    security: Security::Plaintext {
        allow_remote: Setting::new("open-greeter", SettingKind::Switch, "Greet other machines"),
        risk: "the greeter has no authentication",
    },
    default_port: None,
};

declare_settings! {
    const SETTINGS;
    /// Greetings at which `synod doctor` reports a problem [default: 100]
    pub LIMIT: u32 = "greeting-limit", setting_type!(u32, "N", in 1..=1000);
}

pub const PAGE: &str = "/console/greeter";
pub const KEY: &str = "greeter-access";

/// The number of greetings on this node.
#[derive(Clone, Default)]
struct Greetings(Arc<AtomicU32>);

fn start(context: &Context, sockets: &mut Sockets) -> io::Result<Service> {
    let greetings = Greetings::default();
    context.extensions().insert(greetings.clone());
    Section::new("Greeter", PAGE, show)
        .action(reset, "Count reset.")
        .permission_key(KEY)
        .register(context);

    let (count, limit) = (greetings.0.clone(), context.settings.value(&LIMIT).unwrap_or(100));
    Check::new("greetings", KEY).register(context, move || async move {
        Ok(Vec::from_iter((count.load(Relaxed) >= limit).then(|| Finding {
            is_problem: true,
            what: "The greeter is at its limit on {nodes}.".into(),
            advice: "Reset it in the console.".into(),
        })))
    });

    let (count, guard) = (greetings.0.clone(), ApiGuard::new(context));
    let read = move |request: Request| async move {
        json_response(guard.admit_reader(request, KEY).await.map(|_| count.load(Relaxed)))
    };
    let mut service = Service::new(Router::new().route("/greetings", get(read)));

    for socket in sockets.take_tcp(&LISTENER) {
        let (port, greetings) = (TcpPort::new("greeter", context), greetings.clone());
        let threads = context.dispatcher();
        let serve = move |client, _| greet(client, greetings.clone());
        service = service
            .with_named_task("greeter", async move { port.listen(socket, threads, serve).await });
    }
    Ok(service)
}

async fn greet(mut client: TcpStream, Greetings(count): Greetings) {
    count.fetch_add(1, Relaxed);
    // An error means that the client has gone.
    drop(client.write_all(b"hello\n").await);
}

async fn show(request: &PageRequest) -> Result<Page, PageError> {
    let Greetings(count) = request.extension()?;
    let name = request.fields.text("name");
    let mut body = html!("<p>Hello {}. Greetings: {}.</p>", name, count.load(Relaxed));
    body += button(Link::to(PAGE), "Reset");
    Ok(Page::new("Greeter", body))
}

async fn reset(request: &PageRequest) -> Result<Link, PageError> {
    request.extension::<Greetings>()?.0.store(0, Relaxed);
    Ok(Link::to(PAGE))
}
