//! Declares the MySQL port.

use synod_protocol::{DefaultPort, Listener, Protocol};

use crate::server::start;

/// The entry in a server's list of protocols.
pub const PROTOCOL: Protocol = Protocol { listeners: &[LISTENER], settings: &[], start };

/// The port for MySQL clients.
pub const LISTENER: Listener = Listener {
    schemes: &[("mysql", "http")],
    default_port: Some(DefaultPort {
        flag: "mysql-port",
        help: "MySQL port of the first node, skipped if in use; each further node adds 10; 0 picks \
               free ports [default: 6033]",
        port: 6033,
        on_every_node: true,
    }),
    ..Listener::new(
        "MySQL's protocol",
        "listen-mysql",
        "Addresses to listen on for MySQL clients, such as 127.0.0.1:6033 [default: disabled]",
    )
};
