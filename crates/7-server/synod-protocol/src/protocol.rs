//! What a protocol declares, and what it returns when it is started.

use std::io;

use axum::Router;
use futures_util::future::BoxFuture;

use crate::{Context, Listener, Security, Setting, Sockets};

/// A client protocol, or a set of web pages.
#[derive(Clone, Copy, Debug)]
pub struct Protocol {
    /// Its own ports. Routes on the client port need none.
    pub listeners: &'static [Listener],
    /// Its settings, other than those that `listeners` name.
    pub settings: &'static [Setting],
    /// Called once, inside a tokio runtime, before the node answers requests. It takes the sockets of
    /// its listeners; a listener without addresses has none.
    pub start: fn(&Context, &mut Sockets) -> io::Result<Service>,
}

impl Protocol {
    /// A protocol without listeners or settings.
    pub const fn new(start: fn(&Context, &mut Sockets) -> io::Result<Service>) -> Self {
        Protocol { listeners: &[], settings: &[], start }
    }

    /// All its settings, starting with those of its listeners.
    pub fn all_settings(&self) -> impl Iterator<Item = &'static Setting> + use<> {
        let of_listeners = self.listeners.iter().flat_map(|listener| {
            let allow_remote = match &listener.security {
                Security::ClientTls => None,
                Security::Plaintext { allow_remote, .. } => Some(allow_remote),
            };
            [Some(&listener.listen), listener.advertise.as_ref(), allow_remote]
        });
        of_listeners.flatten().chain(self.settings)
    }
}

/// A started protocol. The default serves nothing.
#[derive(Default)]
pub struct Service {
    /// Served on the client port.
    pub routes: Router,
    /// The server spawns these, and waits for them when it stops: each must end soon after
    /// [`Context::stop`] becomes true.
    pub tasks: Vec<BoxFuture<'static, ()>>,
}

impl Service {
    /// Routes on the client port, and no tasks.
    pub fn new(routes: Router) -> Self {
        Service { routes, tasks: Vec::new() }
    }

    /// Adds the routes and tasks of `other`.
    #[must_use]
    pub fn merge(mut self, other: Service) -> Self {
        self.tasks.extend(other.tasks);
        Service { routes: self.routes.merge(other.routes), tasks: self.tasks }
    }
}
