//! The ports of one node, and requests to them over HTTP and through the command line.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::sync::Arc;

use serde_json::{Value, json};
use synod_testkit::port::Ports;
use synod_testkit::{TIMEOUT, refused, succeed, synod, tls_tunnel};

use super::{Failure, Login, Result};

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
    /// Only a secure cluster has one.
    pub login: Option<Arc<Login>>,
    /// The command line's flags for this node.
    flags: Vec<String>,
}

impl Address {
    /// The ports are in the order of [`PROTOCOLS`].
    pub fn new(client: String, ports: &Ports) -> Address {
        let [kafka, mysql, s3, gateway] = [1, 2, 3, 4].map(|index| ports.address(index));
        let (redis_port, flags) = (ports.number(0), vec![format!("--endpoints={client}")]);
        Address { client, redis_port, kafka, mysql, s3, gateway, login: None, flags }
    }

    /// The team that sends the requests, if any.
    pub fn team(&self) -> Option<&str> {
        self.login.as_ref().map(|login| login.name.as_str()).filter(|name| *name != "root")
    }

    /// The name of an object, with the team's prefix if there is one.
    pub fn own(&self, name: &str) -> String {
        self.team().map_or_else(|| name.into(), |team| format!("{team}--{name}"))
    }

    /// The same node for the team that uses `other`, if any.
    pub fn with_team_of(&self, other: &Address) -> Address {
        let mut address = self.clone();
        other.team().and(other.login.as_ref()).into_iter().for_each(|login| address.secure(login));
        address
    }

    /// From now on, all requests use TLS and this login.
    pub fn secure(&mut self, login: &Arc<Login>) {
        self.flags.retain(|flag| !flag.starts_with("--cacert=") && !flag.starts_with("--user="));
        self.flags.push(format!("--cacert={}", login.ca_file.display()));
        self.flags.push(format!("--user={}", login.user()));
        self.login = Some(login.clone());
    }

    /// Connects to a port of any node of the cluster.
    pub fn connect(&self, port: &str) -> Result<TcpStream> {
        let stream = match &self.login {
            Some(login) => tls_tunnel::connect(port, &login.tls),
            None => TcpStream::connect(port),
        };
        let stream = stream.map_err(Failure::rejected)?;
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(TIMEOUT)).unwrap();
        Ok(stream)
    }

    /// Runs a command of the binary under test, and returns its standard output.
    pub fn cli(&self, command: &str) -> String {
        succeed(&self.arguments(command))
    }

    /// The same for a command that may fail.
    pub fn try_cli(&self, command: &str) -> Result<String> {
        // The command would wait for a node that is down.
        TcpStream::connect(&self.client).map_err(Failure::rejected)?;
        let mut process = synod(&self.arguments(command));
        process.envs(self.team().map(|team| ("SYNOD_JOB_TEAM", team)));
        let output = process.stdin(Stdio::null()).output().unwrap();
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

    /// Creates a user with a password, which can get access keys.
    pub fn create_user(&self, name: &str) {
        let command = format!("users create {name} --new-password-stdin");
        let mut child = synod(&self.arguments(&command)).stdin(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(b"a-password\n").unwrap();
        assert!(child.wait().unwrap().success(), "synod {command}");
    }

    /// Runs a command that must fail, and returns its error.
    pub fn refusal(&self, command: &str) -> String {
        refused(&self.arguments(command), 1)
    }

    /// The words of a command, and the flags that lead it to this node.
    pub fn arguments<'a>(&'a self, command: &'a str) -> Vec<&'a str> {
        command.split(' ').chain(self.flags.iter().map(String::as_str)).collect()
    }

    /// Sends a request to the client port once. A relative path is below `/synod/v1`. Returns the response's
    /// body, or `None` for an object or lease that does not exist.
    pub fn request(&self, method: &str, path: &str, body: &str) -> Result<Option<String>> {
        let base = if path.starts_with('/') { "" } else { "/synod/v1/" };
        self.send(&self.client, &self.client, method, &format!("{base}{path}"), body)
    }

    /// Sends a request to the S3 port once, with the result of [`Address::request`].
    pub fn s3_request(&self, method: &str, path: &str, body: &str) -> Result<Option<String>> {
        self.send(&self.s3, &self.s3, method, path, body)
    }

    /// Asks the gateway once for the start page of a service.
    pub fn gateway_request(&self, service: &str) -> Result<Option<String>> {
        self.send(&self.gateway, service, "GET", "/", "")
    }

    /// The header lines that identify the sender of a request to this port.
    pub fn credentials(&self, port: &str, method: &str, path: &str) -> Result<String> {
        Ok(match &self.login {
            Some(login) if port == self.s3 => login.s3_headers(port, method, path),
            Some(login) if path.starts_with("/v3/kv/") => {
                let user = json!({ "name": login.name, "password": login.password });
                let reply = self.post("/v3/auth/authenticate", &user).map_err(Failure::rejected)?;
                format!("Authorization: {}\r\n", reply["token"].as_str().unwrap())
            }
            Some(login) if port == self.client => login.basic_header(),
            _ => String::new(),
        })
    }

    /// Like [`Address::request`] for a path below `/synod/v1`, but a refusal is a status and a body too.
    pub fn respond(&self, method: &str, path: &str, body: &str) -> Result<(u16, String)> {
        self.exchange(&self.client, &self.client, method, &format!("/synod/v1/{path}"), body)
    }

    fn send(
        &self,
        port: &str,
        host: &str,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<Option<String>> {
        match self.exchange(port, host, method, path, body)? {
            (200..300, body) => Ok(Some(body)),
            (404, _) => Ok(None),
            (409, body) if body.contains("lease_lost") => Ok(None),
            (status, body) => panic!("unexpected response to {method} {path}: {status} {body}"),
        }
    }

    fn exchange(
        &self,
        port: &str,
        host: &str,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<(u16, String)> {
        let (credentials, length) = (self.credentials(port, method, path)?, body.len());
        let headers =
            format!("{credentials}Host: {host}\r\nConnection: close\r\nContent-Length: {length}");
        exchange(self.connect(port)?, &format!("{method} {path}"), &headers, body)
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

fn exchange(mut stream: TcpStream, line: &str, headers: &str, body: &str) -> Result<(u16, String)> {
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
        500.. if body.contains(r#""happened":"no""#) => Err(Failure::rejected((line, body))),
        status @ (429 | 500..) => Err(Failure::unknown((line, status, body))),
        status => Ok((status, body.to_owned())),
    }
}
