//! What the clients of a secure cluster need: its authority, a user's password, and an access key for S3.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::SystemTime;

use base64::prelude::{BASE64_STANDARD, Engine};
use ring::{digest, hmac};
use serde_json::Value;
use synod_client::tls::{Tls, Trust, authorities};
use synod_testkit::cluster::Node;
use synod_testkit::{TIMEOUT, wait_for};

use super::target::text;

#[derive(Debug)]
pub struct Login {
    /// The file for `--authority-key`.
    pub authority_key: PathBuf,
    pub ca_file: PathBuf,
    pub tls: Tls,
    /// `root`, or the user of a team, who has its name.
    pub name: String,
    pub password: String,
    /// The ID and the secret, once the cluster has created them.
    pub access_key: OnceLock<[String; 2]>,
}

impl Login {
    /// Has a scratch node create an authority. Every cluster with its key has this CA and this password.
    pub fn create(directory: &Path) -> Login {
        let mut node = Node::new("authority", directory);
        node.arguments.push("--secure".into());
        node.start();
        let pki = node.data().join("pki");
        let read = || fs::read_to_string(pki.join("client/config.toml")).ok();
        let config: toml::Table = wait_for("the client's file", TIMEOUT, read).parse().unwrap();
        let password = config["user"].as_str().unwrap().strip_prefix("root:").unwrap().to_owned();
        let (authority_key, ca_file) = (pki.join("authority.key"), pki.join("client/ca.pem"));
        let trust = Trust::Authorities(authorities(&fs::read(&ca_file).unwrap()).unwrap());
        let tls = Tls::new(&trust, None).unwrap();
        Login {
            authority_key,
            ca_file,
            tls,
            name: "root".into(),
            password,
            access_key: OnceLock::new(),
        }
    }

    /// Takes the output of `synod teams create --json`.
    pub fn of_team(&self, created: &Value) -> Login {
        let field = |name| text(created, name).to_owned();
        Login {
            authority_key: self.authority_key.clone(),
            ca_file: self.ca_file.clone(),
            tls: self.tls.clone(),
            name: field("user"),
            password: field("password"),
            access_key: ["access_key_id", "secret_access_key"].map(field).into(),
        }
    }

    /// The name and the password, as `--user` and a URL have them.
    pub fn user(&self) -> String {
        format!("{}:{}", self.name, self.password)
    }

    /// The header line for the HTTP API and Consul's.
    pub fn basic_header(&self) -> String {
        format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(self.user()))
    }

    /// The header lines of Signature Version 4, for a request whose target is already percent-encoded.
    pub fn s3_headers(&self, host: &str, method: &str, target: &str) -> String {
        let [id, secret] = self.access_key.get().expect("the workloads were prepared");
        let seconds = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() as i64;
        let time = chrono::DateTime::from_timestamp(seconds, 0).unwrap().naive_utc();
        let time = format!("{time:?}Z").replace(['-', ':'], "");
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let with_value =
            |pair: &str| format!("{pair}{}", if pair.contains('=') { "" } else { "=" });
        let mut pairs = Vec::from_iter(query.split_terminator('&').map(with_value));
        pairs.sort();
        let names = "host;x-amz-content-sha256;x-amz-date";
        let request = format!(
            "{method}\n{path}\n{}\nhost:{host}\nx-amz-content-sha256:{UNSIGNED}\nx-amz-date:{time}\n\n\
             {names}\n{UNSIGNED}",
            pairs.join("&")
        );
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let hash = hex(digest::digest(&digest::SHA256, request.as_bytes()).as_ref());
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hash}");
        let sign = |key: Vec<u8>, part: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        };
        let parts = scope.split('/').chain([text.as_str()]);
        let signature = hex(&parts.fold(format!("AWS4{secret}").into_bytes(), sign));
        format!(
            "X-Amz-Date: {time}\r\nX-Amz-Content-Sha256: {UNSIGNED}\r\nAuthorization: AWS4-HMAC-SHA256 \
             Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}\r\n"
        )
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

const UNSIGNED: &str = "UNSIGNED-PAYLOAD";
