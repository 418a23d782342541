//! Declares the S3 port.

use synod_protocol::{DefaultPort, Listener, Protocol, SettingType, TypedSetting, setting_type};

use crate::first_buckets::FirstBucket;
use crate::server::start;

/// The entry in a server's list of protocols.
pub const PROTOCOL: Protocol = Protocol {
    listeners: &[LISTENER],
    settings: &[
        S3_DOMAINS.untyped(),
        S3_ACCESS_KEY.untyped(),
        S3_SECRET_KEY.untyped(),
        S3_BUCKETS.untyped(),
        S3_LIKE_MINIO.untyped(),
    ],
    start,
};

/// The port for S3 clients.
pub const LISTENER: Listener = Listener {
    default_port: Some(DefaultPort {
        flag: "s3-port",
        help: "S3 port of the first node, skipped if in use; each further node adds 10; 0 picks \
               free ports [default: 9000]",
        port: 9000,
        on_every_node: true,
    }),
    ..Listener::new(
        "S3's API",
        "listen-s3",
        "Addresses to listen on for S3 clients, such as 127.0.0.1:9000 [default: disabled]",
    )
};

/// The host names of the port, separated by commas.
pub const S3_DOMAINS: TypedSetting<String> =
    TypedSetting::new("s3-domains", setting_type!(String, "NAMES", parse_domains), DOMAINS_HELP)
        .up_help(DOMAINS_HELP);

/// Whether a bucket takes no new ACLs until its owner enables them.
pub const S3_LIKE_MINIO: TypedSetting<bool> =
    TypedSetting::new("s3-like-minio", SettingType::SWITCH, LIKE_MINIO_HELP)
        .up_help(LIKE_MINIO_HELP);

/// The ID of a key that root gets at the start.
pub const S3_ACCESS_KEY: TypedSetting<String> = TypedSetting::new(
    "s3-access-key",
    SettingType::TEXT.named("ID"),
    "Access key for root, the same on all nodes; enables authentication on all ports",
)
.env("SYNOD_S3_ACCESS_KEY");

/// The secret of that key. It is validated at the start, because an error of a flag repeats its value.
pub const S3_SECRET_KEY: TypedSetting<String> = TypedSetting::new(
    "s3-secret-key",
    SettingType::TEXT.named("SECRET"),
    "Secret of --s3-access-key, and root's password if root does not exist yet",
)
.env("SYNOD_S3_SECRET_KEY");

/// The buckets that exist after the start, separated by commas.
pub const S3_BUCKETS: TypedSetting<String> = TypedSetting::new(
    "s3-buckets",
    setting_type!(String, "NAMES", parse_buckets),
    "Buckets to create at the start, separated by commas; NAME:download makes one public",
)
.env("SYNOD_S3_BUCKETS");

fn parse_buckets(list: &str) -> Result<String, String> {
    FirstBucket::parse_all(list).map(|_| list.to_owned())
}

fn parse_domains(text: &str) -> Result<String, &'static str> {
    let is_label = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|own| own.is_ascii_alphanumeric() || b"-_".contains(&own))
    };
    match text.split(',').all(|name| name.trim().split('.').all(is_label)) {
        true => Ok(text.to_owned()),
        false => Err("expected host names without a scheme, port or wildcard, separated by commas"),
    }
}

const LIKE_MINIO_HELP: &str =
    "Ignore the ACL of an S3 upload as MinIO does, unless its bucket's ownership enables ACLs";
const DOMAINS_HELP: &str =
    "Host names of the S3 port, separated by commas; BUCKET.NAME then addresses a bucket";
