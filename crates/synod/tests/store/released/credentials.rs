//! A released node with authentication: its S3 key, and what `released/kafka_admin.py` stored.

use base64::prelude::{BASE64_STANDARD, Engine};
use ring::{digest, hmac, pbkdf2};
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::*;
use synod_testkit::kafka_connection::Connection;

use super::nodes::Nodes;
use super::replay::check_reads;
use super::{CREDENTIALS, Release};

pub fn credentials_and_kafka_settings_still_apply(release: Release) {
    let nodes = Nodes::start(release, "credentials", &CREDENTIALS);
    let address = &nodes.addresses()[0];
    check_reads(&release.file("credentials.jsonl"), address);

    for (mechanism, derivation, mac) in [
        ("SCRAM-SHA-256", pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
        ("SCRAM-SHA-512", pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
    ] {
        let mut ann = SaslClient::open(&address.kafka, mechanism);
        ann.log_in_as_ann(derivation, mac);
        assert_eq!(ann.topics(), ["shop-orders"], "the ACL allows only the prefix `shop-`");
    }

    let mut root = SaslClient::open(&address.kafka, "PLAIN");
    root.authenticate("\0root\0secret".into());
    assert_eq!(root.topics(), ["salaries", "shop-orders"]);

    let quota = root.0.call(&DescribeClientQuotasRequest::default()).entries.remove(0);
    assert_eq!(quota.entity[0].name.as_deref(), Some("ann"));
    assert_eq!(quota.values[0].key, "producer_byte_rate");
    assert_eq!(quota.values[0].value_bits.cast_unsigned(), 1e6_f64.to_bits());

    let (name, keys) = ("billing".into(), Some(vec!["consumer.session.timeout.ms".into()]));
    let resources = vec![DescribeConfigsResource { resource_type: GROUP_RESOURCE, name, keys }];
    let described = root.0.call(&DescribeConfigsRequest { resources, ..Default::default() });
    assert_eq!(described.resources[0].configs[0].value, "50000");
}

struct SaslClient(Connection);

impl SaslClient {
    fn open(address: &str, mechanism: &str) -> SaslClient {
        let mut connection = Connection::open(address);
        let reply = connection.call(&SaslHandshakeRequest { mechanism: mechanism.into() });
        assert_eq!(reply.error, ErrorCode::NONE);
        SaslClient(connection)
    }

    /// The client's side of SCRAM (RFC 5802).
    fn log_in_as_ann(&mut self, derivation: pbkdf2::Algorithm, mac: hmac::Algorithm) {
        let (first, hash) = ("n=ann,r=nonce", mac.digest_algorithm());
        let challenge = self.authenticate(format!("n,,{first}"));
        let field =
            |name: &str| challenge.split(',').find_map(|own| own.strip_prefix(name)).unwrap();
        let (salt, iterations) = (BASE64_STANDARD.decode(field("s=")).unwrap(), field("i="));
        let mut salted = vec![0; hash.output_len()];
        pbkdf2::derive(
            derivation,
            iterations.parse().unwrap(),
            &salt,
            b"scram-secret",
            &mut salted,
        );

        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes());
        let (key, last) = (sign(&salted, "Client Key"), format!("c=biws,r={}", field("r=")));
        let stored_key = digest::digest(hash, key.as_ref());
        let signature = sign(stored_key.as_ref(), &format!("{first},{challenge},{last}"));
        let proof = Vec::from_iter(key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b));
        self.authenticate(format!("{last},p={}", BASE64_STANDARD.encode(proof)));
    }

    fn authenticate(&mut self, message: String) -> String {
        let reply = self.0.call(&SaslAuthenticateRequest { auth_bytes: message.into() });
        assert_eq!(reply.error, ErrorCode::NONE, "{:?}", reply.error_message);
        String::from_utf8(reply.auth_bytes.to_vec()).unwrap()
    }

    fn topics(&mut self) -> Vec<String> {
        let topics = self.0.call(&MetadataRequest::default()).topics;
        let mut names = Vec::from_iter(topics.into_iter().map(|topic| topic.name));
        names.sort();
        names
    }
}
