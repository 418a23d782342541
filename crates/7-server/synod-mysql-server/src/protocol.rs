//! Declares the MySQL port.

use synod_protocol::{DefaultPort, Listener, Protocol, Security, Setting, SettingKind, Transport};

use crate::server::start;

/// The entry in a server's list of protocols.
pub const PROTOCOL: Protocol = Protocol { listeners: &[LISTENER], settings: &[], start };

/// The port for MySQL clients.
pub const LISTENER: Listener = Listener {
    name: "MySQL's protocol",
    listen: Setting::new(
        "listen-mysql",
        SettingKind::Addresses,
        "Addresses to listen on for MySQL clients, such as 127.0.0.1:6033 [default: disabled]",
    ),
    advertise: None,
    schemes: &[("mysql", "http")],
    transport: Transport::Tcp,
    security: Security::ClientTls,
    default_port: Some(DefaultPort {
        flag: "mysql-port",
        help: "MySQL port of the first node, skipped if in use; each further node adds 10; 0 picks \
               free ports [default: 6033]",
        port: 6033,
        on_every_node: true,
    }),
};
