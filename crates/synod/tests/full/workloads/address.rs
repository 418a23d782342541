//! The ports of one node, and requests to them over HTTP and through the command line.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;

use serde_json::Value;
use synod_testkit::port::Ports;
use synod_testkit::{TIMEOUT, refused, succeed, synod};

use super::{Failure, Result};

/// The ports besides the client port, as in `--listen-redis`.
pub const PROTOCOLS: [&str; 5] = ["redis", "kafka", "mysql", "s3", "gateway"];

/// Where the clients of one node connect.
#[derive(Clone, Debug)]
pub struct Address {
    pub client: String,
    pub redis_port: u16,
    pub kafka: String,
    pub mysql: String,
    pub s3: String,
    pub gateway: String,
}

impl Address {
    /// The ports are in the order of [`PROTOCOLS`].
    pub fn new(client: String, ports: &Ports) -> Address {
        let [kafka, mysql, s3, gateway] = [1, 2, 3, 4].map(|index| ports.address(index));
        Address { client, redis_port: ports.number(0), kafka, mysql, s3, gateway }
    }

    /// Runs a command of the binary under test, and returns its standard output.
    pub fn cli(&self, command: &str) -> String {
        succeed(&self.arguments(command))
    }

    /// The same for a command that may fail.
    pub fn try_cli(&self, command: &str) -> Result<String> {
        // The command would wait for a node that is down.
        TcpStream::connect(&self.client).map_err(Failure::rejected)?;
        let output = synod(&self.arguments(command)).stdin(Stdio::null()).output().unwrap();
        let [stdout, stderr] =
            [output.stdout, output.stderr].map(|b| String::from_utf8(b).unwrap());
        match output.status.code() {
            // A listing that no quorum has confirmed counts as not served.
            Some(0) if stderr.contains("may be out of date") => Err(Failure::unknown(stderr)),
            Some(0) => Ok(stdout),
            Some(1) => Err(Failure { is_rejected: false, message: stdout + &stderr }),
            _ => panic!("synod {command}: {}: {stderr}", output.status),
        }
    }

    /// The same for a command that prints one JSON object per line.
    pub fn try_objects(&self, command: &str) -> Result<Vec<Value>> {
        Ok(self.try_cli(command)?.lines().map(|line| line.parse().unwrap()).collect())
    }

    pub fn objects(&self, command: &str) -> Vec<Value> {
        self.try_objects(command).unwrap()
    }

    /// Runs a command that must fail, and returns its error.
    pub fn refusal(&self, command: &str) -> String {
        refused(&self.arguments(command), 1)
    }

    fn arguments<'a>(&'a self, command: &'a str) -> Vec<&'a str> {
        command.split(' ').chain(["--endpoints", &self.client]).collect()
    }

    /// A [`request`] to the client port. A relative path is below `/synod/v1`.
    pub fn request(&self, method: &str, path: &str, body: &str) -> Result<Option<String>> {
        let base = if path.starts_with('/') { "" } else { "/synod/v1/" };
        request(&self.client, method, &format!("{base}{path}"), body)
    }

    /// The same for something that exists, with a response in JSON.
    pub fn call(&self, method: &str, path: &str, body: &str) -> Result<Value> {
        let reply = self.request(method, path, body)?;
        Ok(reply.unwrap_or_else(|| panic!("{method} {path}: not found")).parse().unwrap())
    }

    pub fn get(&self, path: &str) -> Result<Value> {
        self.call("GET", path, "")
    }

    pub fn post(&self, path: &str, body: &Value) -> Result<Value> {
        self.call("POST", path, &body.to_string())
    }

    /// Also succeeds if there is nothing to delete.
    pub fn delete(&self, path: &str) -> Result<()> {
        self.request("DELETE", path, "").map(drop)
    }
}

/// Sends a request once. Returns the response's body, or `None` for an object or lease that does not exist.
pub fn request(address: &str, method: &str, path: &str, body: &str) -> Result<Option<String>> {
    request_for_host(address, address, &format!("{method} {path}"), body)
}

pub fn request_for_host(
    address: &str,
    host: &str,
    line: &str,
    body: &str,
) -> Result<Option<String>> {
    let mut stream = TcpStream::connect(address).map_err(Failure::rejected)?;
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.set_write_timeout(Some(TIMEOUT)).unwrap();
    let headers = format!("Host: {host}\r\nConnection: close\r\nContent-Length: {}", body.len());
    // A server that refuses a large body responds before it has read it.
    let sent = stream.write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes());
    let mut response = Vec::new();
    let received = stream.read_to_end(&mut response);
    let response = String::from_utf8_lossy(&response);
    let is_complete = |(head, body): &(&str, &str)| {
        let length = head.lines().find_map(|header| header.strip_prefix("content-length: "));
        length.is_none_or(|length| length.parse() == Ok(body.len()))
    };
    let Some((head, body)) = response.split_once("\r\n\r\n").filter(is_complete) else {
        return Err(Failure::unknown((line, "no complete response", sent, received)));
    };
    match head.split(' ').nth(1).unwrap().parse().unwrap() {
        200..300 => Ok(Some(body.to_owned())),
        404 => Ok(None),
        409 if body.contains("lease_lost") => Ok(None),
        500.. if body.contains(r#""happened":"no""#) => Err(Failure::rejected((line, body))),
        status @ (429 | 500..) => Err(Failure::unknown((line, status, body))),
        status => panic!("unexpected response to {line}: {status} {body}"),
    }
}
