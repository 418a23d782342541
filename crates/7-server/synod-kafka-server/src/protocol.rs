//! Declares the Kafka port and settings.

use std::time::Duration;

use synod_base::NodeId;
use synod_kafka::BrokerOptions;
use synod_node::Readers;
use synod_protocol::{
    DefaultPort, Listener, Protocol, Security, Setting, SettingError, SettingKind, Settings,
    Transport,
};

use crate::server::start;

/// The entry in a server's list of protocols.
pub const PROTOCOL: Protocol =
    Protocol { listeners: &[LISTENER], settings: &[AUTO_CREATE, PARTITIONS], start };

/// The port for Kafka clients.
pub const LISTENER: Listener = Listener {
    name: "Kafka's protocol",
    listen: Setting::new(
        "listen-kafka",
        SettingKind::Addresses,
        "Addresses to listen on for Kafka clients, such as 127.0.0.1:9092 [default: disabled]",
    ),
    advertise: Some(Setting::new(
        "advertise-kafka",
        SettingKind::Address,
        "Address to advertise to Kafka clients [default: the address that the client reached]",
    )),
    schemes: &[
        ("plaintext", "http"),
        ("sasl_plaintext", "http"),
        ("ssl", "https"),
        ("sasl_ssl", "https"),
    ],
    transport: Transport::Tcp,
    security: Security::ClientTls,
    default_port: Some(DefaultPort {
        flag: "kafka-port",
        help: "Kafka port of the first node, skipped if in use; each further node adds 10; 0 picks \
               free ports [default: 9092]",
        port: 9092,
        on_every_node: true,
    }),
};

const AUTO_CREATE: Setting = Setting::new(
    "auto-create-topics",
    SettingKind::Choice {
        value_name: "WHEN",
        choices: &[
            ("on-use", "When a client asks for it"),
            ("never", "Only by an explicit request"),
        ],
    },
    "When a topic that does not exist is created [default: on-use]",
);

const PARTITIONS: Setting = Setting::new(
    "topic-partitions",
    SettingKind::Text { value_name: "COUNT", validate: |text| parse_partitions(text).map(drop) },
    "Number of partitions of a topic whose creator gives none [default: 1]",
);

fn parse_partitions(text: &str) -> Result<u32, SettingError> {
    let reason = "expected a number from 1 to 1000".into();
    let count = text.parse().ok().filter(|count| (1..=1000).contains(count));
    count.ok_or(SettingError::InvalidText { reason })
}

/// For the broker of a real node.
pub fn broker_options(settings: &Settings, node: NodeId, readers: Readers) -> BrokerOptions {
    let partitions = settings.get(&PARTITIONS).and_then(|text| parse_partitions(text).ok());
    BrokerOptions {
        node,
        readers,
        auto_create_topics: settings.get(&AUTO_CREATE) != Some("never"),
        default_partitions: partitions.unwrap_or(1),
        cleanup_interval: Duration::from_secs(5),
        run_blocking: synod_net::blocking::spawn_for_client,
    }
}
