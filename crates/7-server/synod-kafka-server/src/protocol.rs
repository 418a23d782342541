//! Declares the Kafka port and settings.

use std::time::Duration;

use synod_base::NodeId;
use synod_kafka::{BrokerOptions, ConfigFlags};
use synod_node::Readers;
use synod_protocol::{
    DefaultPort, Listener, Protocol, SettingType, Settings, TypedSetting, declare_settings,
    setting_type,
};

use crate::server::start;

/// The entry in a server's list of protocols.
pub const PROTOCOL: Protocol = Protocol { listeners: &[LISTENER], settings: SETTINGS, start };

/// The addresses to give to Kafka clients, separated by commas.
pub const ADVERTISE_KAFKA: TypedSetting<String> = TypedSetting::new(
    "advertise-kafka",
    SettingType::ADDRESS_LIST,
    "Address to advertise to the Kafka clients of each listener, by name or position [default: the \
     address that the client reached]",
);

/// The port for Kafka clients.
pub const LISTENER: Listener = Listener {
    advertise: Some(ADVERTISE_KAFKA.untyped()),
    schemes: &[
        ("plaintext", "http"),
        ("sasl_plaintext", "http"),
        ("ssl", "https"),
        ("sasl_ssl", "https"),
    ],
    default_port: Some(DefaultPort {
        flag: "kafka-port",
        help: "Kafka port of the first node, skipped if in use; each further node adds 10; 0 picks \
               free ports [default: 9092]",
        port: 9092,
        on_every_node: true,
    }),
    ..Listener::new(
        "Kafka's protocol",
        "listen-kafka",
        "Addresses to listen on for Kafka clients, such as 127.0.0.1:9092 or NAME://127.0.0.1:9092 \
         [default: disabled]",
    )
};

declare_settings! {
    const SETTINGS;
    /// When a topic that does not exist is created [default: on-use]
    pub AUTO_CREATE_TOPICS: bool = "auto-create-topics", setting_type!(bool, "WHEN", [
        "on-use" => true, "When a client asks for it";
        "never" => false, "Only by an explicit request";
    ]);
    /// Number of partitions of a topic whose creator gives none [default: 1]
    pub TOPIC_PARTITIONS: u32 = "topic-partitions", setting_type!(u32, "COUNT", in 1..=1000);
    /// Kafka's broker configs, such as log.retention.hours=720,min.insync.replicas=2
    pub KAFKA_CONFIG: String = "kafka-config", setting_type!(String, "NAME=VALUE,..", check_configs),
        env: "SYNOD_KAFKA_CONFIG", up_help: "Kafka's broker configs, such as num.partitions=4";
}

fn check_configs(text: &str) -> Result<String, String> {
    text.parse::<ConfigFlags>().map(|_| text.into()).map_err(|error| error.message)
}

/// For the broker of a real node.
pub fn broker_options(settings: &Settings, node: NodeId, readers: Readers) -> BrokerOptions {
    let text = settings.value(&KAFKA_CONFIG).unwrap_or_default();
    let mut flags: ConfigFlags = text.parse().expect("the setting was validated");
    let (creates, count) = (settings.value(&AUTO_CREATE_TOPICS), settings.value(&TOPIC_PARTITIONS));
    flags.set_fallback("auto.create.topics.enable", creates.map(|own| own.to_string()));
    flags.set_fallback("num.partitions", count.map(|own| own.to_string()));
    BrokerOptions {
        node,
        readers,
        flags,
        cleanup_interval: Duration::from_secs(5),
        run_blocking: synod_net::blocking::spawn_for_client,
    }
}
