//! Gives each named listener its security, and each listener of the client port its view of the members.

use std::collections::BTreeMap;
use std::io;

use axum::{Extension, Router};
use synod_net::listen::Bound;
use synod_net::port::{ClientPort, PortOptions};
use synod_protocol::{Context, EndpointSecurity, Service};

use crate::config::listeners::{certified_listeners, listener_users};
use crate::listeners::Listeners;

/// For [`Context::security_of`]. Call it while the context's acceptor is the one that requires certificates.
pub(super) fn provide_security(context: &Context) {
    let mut by_name = BTreeMap::<String, EndpointSecurity>::new();
    for name in certified_listeners(&context.settings) {
        by_name.entry(name).or_default().certifying = context.acceptor.clone();
    }
    for (name, user) in listener_users(&context.settings) {
        by_name.entry(name).or_default().user = Some(user.into());
    }
    context.extensions().insert(by_name);
}

/// Takes the sockets of the client port, which share one connection limit.
pub(super) fn serve_client_port(
    context: &Context,
    options: PortOptions,
    routes: &Router,
    listeners: &mut Listeners,
) -> io::Result<Service> {
    let port = ClientPort::new(
        Router::new(),
        options,
        context.node.memory().clone(),
        context.stop.clone(),
    );
    let mut service = Service::default();
    for (index, bound) in std::mem::take(&mut listeners.client).into_iter().enumerate() {
        let security = context.security_of(&listeners.client_endpoints[index])?;
        let routes = match listeners.client_positions[index] {
            Some(position) => routes.clone().layer(Extension(position)),
            None => routes.clone(),
        };
        let Bound { socket, is_tls } = bound.into_tokio()?;
        let acceptor = security.acceptor(context.acceptor.clone().filter(|_| is_tls));
        let task = port.for_socket(routes, security.user).run(socket, acceptor);
        service = service.with_named_task("http-port", task);
    }
    Ok(service)
}
