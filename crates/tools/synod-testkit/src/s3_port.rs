//! A cluster whose nodes listen for S3's clients, and the environment that points a client at it.

use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::certificates::Authority;
use crate::cluster::Cluster;
use crate::port::Ports;
use crate::process::Process;
use crate::synod;

/// Nodes of Synod with the S3 port open, numbered from 0.
pub struct S3Cluster {
    pub cluster: Cluster,
    /// The ID and the secret that clients get.
    pub key: [String; 2],
    /// The file of the certificate authority, with TLS.
    authority: Option<String>,
    ports: Ports,
    home: TempDir,
}

impl S3Cluster {
    /// Starts the nodes without authentication, and waits until all serve.
    pub fn start(count: u16, has_tls: bool) -> S3Cluster {
        S3Cluster::start_with(count, has_tls, &[])
    }

    /// Like [`S3Cluster::start`], with further flags for each node.
    pub fn start_with(count: u16, has_tls: bool, flags: &[&str]) -> S3Cluster {
        let (ports, home) = (Ports::claim(count), TempDir::new().expect("a folder can be made"));
        let authority = Authority::new("authority", home.path());
        let own = authority.sign("node", &["127.0.0.1"]);
        let tls = ["--cert", &own.certificate, "--key", &own.key];
        let cluster = Cluster::start_adjusted(
            count.into(),
            &[if has_tls { &tls[..] } else { &[] }, flags].concat(),
            |number, node| {
                node.arguments.extend(["--listen-s3".to_owned(), ports.address(number as u16)]);
            },
        );
        let key = ["any", "thing"].map(String::from);
        S3Cluster { cluster, key, authority: has_tls.then_some(authority.file), ports, home }
    }

    /// Enables authentication, with the password `pw` for root, and gives clients a key of root.
    #[must_use]
    pub fn authenticated(mut self) -> Self {
        self.change_auth("user/add", r#"{"name": "root", "password": "pw"}"#);
        self.change_auth("user/grant", r#"{"user": "root", "role": "root"}"#);
        self.change_auth("enable", "{}");
        let key = self.run(&mut self.synod("access-keys create root --json --user root:pw"));
        let key: Value = serde_json::from_str(&key).expect("it prints JSON");
        self.key = ["access_key_id", "secret_access_key"]
            .map(|name| key[name].as_str().expect(name).into());
        self
    }

    /// The URL of a node's S3 port.
    pub fn endpoint(&self, node: u16) -> String {
        self.url(&self.ports.address(node))
    }

    /// A command of the binary, for this cluster.
    pub fn synod(&self, words: &str) -> Command {
        let mut command = synod(&Vec::from_iter(words.split(' ')));
        self.configure(&mut command);
        command
    }

    /// Replaces the environment, so that a client finds no other endpoint, proxy or credentials.
    pub fn configure<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command
            .current_dir(self.cluster.folder())
            .env("HOME", self.home.path())
            .env("SYNOD_BIN", crate::binary());
        for name in ["AWS_CA_BUNDLE", "SSL_CERT_FILE", "CURL_CA_BUNDLE", "SYNOD_CACERT"] {
            command.envs(self.authority.iter().map(|file| (name, file)));
        }
        command.envs([
            ("AWS_ENDPOINT_URL", self.endpoint(0).as_str()),
            ("AWS_ACCESS_KEY_ID", &self.key[0]),
            ("AWS_SECRET_ACCESS_KEY", &self.key[1]),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("PYTHONDONTWRITEBYTECODE", "1"),
            ("SYNOD_ENDPOINTS", &self.url(&self.cluster.nodes[0].client())),
        ])
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn run(&self, command: &mut Command) -> String {
        let mut process = Process::start("client", command, self.home.path());
        let status = process.wait(Duration::from_mins(10));
        assert!(
            status.success(),
            "{:?}: {}{}",
            command.get_args(),
            process.stdout(),
            process.stderr()
        );
        process.stdout()
    }

    fn change_auth(&self, path: &str, json: &str) {
        let url = format!("{}/v3/auth/{path}", self.url(&self.cluster.nodes[0].client()));
        self.run(self.configure(Command::new("curl").args(["-fsS", "-d", json, &url])));
    }

    fn url(&self, address: &str) -> String {
        format!("{}://{address}", if self.authority.is_some() { "https" } else { "http" })
    }
}
