//! A cluster, operated through the command line and the Redis port.

use std::io::{Seek, Write};
use std::process::Output;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use synod::client::Access;
use synod::server::protocol::sites::{LinkReport, SiteReport};
use synod_net::http_client::HttpClient;
use synod_resp::Reply;
use synod_sites_server::LINK_PATH;
use synod_testkit::load::runtime;
use synod_testkit::redis::{Client, Nodes};
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, synod, wait_for};

/// The password of every user, and the standard input of every command.
pub const PASSWORD: &str = "open:sesame";

pub struct Site {
    pub nodes: Nodes,
    /// Commands run as this user.
    pub user: Option<&'static str>,
}

impl Site {
    /// A cluster that is not a site yet.
    pub fn start(nodes: usize, arguments: &[&str]) -> Site {
        Site { nodes: Nodes::start_with(nodes, arguments), user: None }
    }

    /// A site of one node named `hub`, whose merging prefix is `m:`.
    pub fn hub(partitions: usize) -> Site {
        let hub = Site::start(1, &[]);
        hub.run(&format!("site init hub --prefix m: --partitions {partitions}"));
        hub
    }

    /// A site of one node that dials this address.
    pub fn dialing(name: &str, address: &str) -> Site {
        let site = Site::start(1, &[]);
        site.run(&format!("site link {address} --name {name}"));
        site
    }

    pub fn urls(&self) -> String {
        self.nodes.endpoints()
    }

    pub fn web(&self) -> WebClient {
        let web = WebClient::at(&self.urls());
        self.user.map_or(web.clone(), |user| web.logged_in(&format!("{user}:{PASSWORD}")))
    }

    pub fn output(&self, line: &str) -> Output {
        let line = format!("{line} --endpoints {}", self.urls());
        let mut command = synod(&Vec::from_iter(line.split_whitespace()));
        command.args(self.user.map(|user| format!("--user={user}:{PASSWORD}")));
        let mut input = tempfile::tempfile().unwrap();
        writeln!(input, "{PASSWORD}").and_then(|()| input.rewind()).unwrap();
        command.env("SYNOD_REMOTE_PASSWORD", "wrong").stdin(input).output().unwrap()
    }

    /// A cluster of several nodes gets more attempts, because it may be holding an election.
    #[track_caller]
    pub fn run(&self, line: &str) -> String {
        let retries = if self.nodes.nodes.len() > 1 { 8 } else { 0 };
        let mut attempts = (0..retries).map(|_| self.output(line));
        let output = attempts.find(|own| own.status.success()).unwrap_or_else(|| self.output(line));
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    pub fn refuses(&self, line: &str, reason: &str) {
        let output = self.output(line);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(reason), "{line}: {error}");
        assert!(!error.contains(PASSWORD), "{error}");
    }

    pub fn report(&self) -> SiteReport {
        serde_json::from_str(&self.run("site list --json")).unwrap()
    }

    /// Waits until the first link satisfies the condition.
    pub fn wait_for_link(&self, what: &str, holds: impl Fn(&LinkReport) -> bool) {
        wait_until(what, || self.report().links.first().is_some_and(&holds));
    }

    pub fn wait_for_error(&self, words: &str) {
        self.wait_for_link(words, |link| {
            link.error.as_ref().is_some_and(|own| own.contains(words))
        });
    }

    /// Runs a Redis command on a running node, and returns the reply as text.
    pub fn redis(&self, line: &str) -> String {
        wait_for(line, TIMEOUT, || {
            let connect = |node| Client::try_connect(self.nodes.port(node)).ok();
            let mut client = (0..self.nodes.nodes.len()).find_map(connect)?;
            if let Some(user) = self.user {
                assert_eq!(client.call(&["AUTH", user, PASSWORD]), Reply::OK);
            }
            match client.ask(line) {
                Reply::Error(why) if why.starts_with(b"TRYAGAIN") => None,
                Reply::Error(why) if why.starts_with(b"UNKNOWN") && line.starts_with("GET") => None,
                Reply::Status(text) | Reply::Bulk(text) => String::from_utf8(text.into()).ok(),
                Reply::Error(why) if why.starts_with(b"LAGGING") => Some("LAGGING".into()),
                Reply::Int(number) => Some(number.to_string()),
                Reply::Nil => Some("nil".into()),
                other => panic!("{line}: {other:?}"),
            }
        })
    }

    pub fn wait_for_value(&self, key: &str, value: &str) {
        wait_until(&format!("{key} = {value}"), || self.redis(&format!("GET {key}")) == value);
    }

    /// Sends a body to the endpoint for other sites, and returns the status and body of the response.
    pub fn post(&self, body: Bytes) -> (u16, Bytes) {
        let (address, access) = (self.urls(), Access::default());
        let mut request = hyper::Request::post(LINK_PATH).header("host", &address);
        if let Some(user) = self.user {
            let login = BASE64_STANDARD.encode(format!("{user}:{PASSWORD}"));
            request = request.header("authorization", format!("Basic {login}"));
        }
        let (client, request) = (HttpClient::new(&access), request.body(body).unwrap());
        let response = runtime().block_on(client.fetch(&address, request, 1 << 20)).unwrap();
        (response.status().as_u16(), response.into_body())
    }
}

pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, TIMEOUT, || holds().then_some(()));
}

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}
