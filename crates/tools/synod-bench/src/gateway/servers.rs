//! The services and the proxies. All proxies keep connections to the service open, add the same four
//! forwarding headers, and write no access log.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::other_cores;
use crate::kv::cluster::{free_addresses, synod_arguments};
use crate::peers::nginx;
use crate::process::Process;
use crate::work_dir::{WorkDir, output};

#[derive(Clone, Copy, Debug)]
pub enum Proxy {
    Synod,
    Nginx,
    Haproxy,
}

impl Proxy {
    pub fn name(self) -> &'static str {
        match self {
            Proxy::Synod => "Synod",
            Proxy::Nginx => "nginx",
            Proxy::Haproxy => "HAProxy",
        }
    }
}

pub struct Server {
    pub process: Process,
    pub address: SocketAddr,
}

/// nginx and nghttpd with fixed responses, which cost less than a proxy, and a node for the registry.
pub struct Services {
    pub folder: PathBuf,
    pub synod: PathBuf,
    http: Server,
    grpc: Server,
    pub node: Server,
}

impl Services {
    pub fn start(synod: &Path, work: &WorkDir) -> Result<Services> {
        let files = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
        let (folder, addresses) = (work.fresh("gateway")?, free_addresses(4)?);
        let start =
            |words: &[&str], address| Server::start(&other_cores(), words, address, &folder);

        let (http, root) = (Server::http_service(addresses[0], &folder)?, folder.to_string_lossy());

        write(&folder, MESSAGE_FILE, MESSAGE)?;
        let (types, port) =
            (write(&folder, "types", "application/grpc grpc\n")?, addresses[1].port().to_string());
        let options = [
            "nghttpd",
            "--no-tls",
            "-a127.0.0.1",
            "-m1000",
            "--no-content-length",
            "--trailer=grpc-status: 0",
        ];
        let grpc = start(
            &[&options[..], &["--mime-types-file", &types, "-d", &root, &port]].concat(),
            addresses[1],
        )?;

        let arguments = synod_arguments(0, &folder, &addresses[2..3], &addresses[3..]);
        let mut process =
            Process::start(synod, &arguments, folder.join("node.log"), Stdio::piped())?;
        process.wait_until_ready()?;
        let node = Server { process, address: addresses[2] };
        let services = Services { folder, synod: synod.to_owned(), http, grpc, node };
        services.synod(&["services", "register", "http", &addresses[0].to_string()])?;
        services.synod(&["services", "register", "grpc", &addresses[1].to_string()])?;
        services.synod(&["gateway", "apply", &write(&services.folder, "routes.toml", ROUTES)?])?;
        Ok(services)
    }

    pub fn address(&self, is_grpc: bool) -> SocketAddr {
        if is_grpc { self.grpc.address } else { self.http.address }
    }

    pub fn synod(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        output(
            Command::new(&self.synod)
                .args(arguments)
                .env("SYNOD_ENDPOINTS", self.node.address.to_string()),
        )
    }

    pub fn start_proxy(&self, proxy: Proxy, is_grpc: bool) -> Result<Server> {
        let (address, folder) = (free_addresses(1)?[0], &self.folder);
        let service = self.address(is_grpc);
        let start = |words: &[&str]| Server::start("0", words, address, folder);
        let fill = |template: &str, grpc: &str, http: &str| {
            let ports = template.replace("@LISTEN", &address.port().to_string());
            ports
                .replace("@SERVICE", &service.port().to_string())
                .replace("@PROTOCOL", if is_grpc { grpc } else { http })
        };
        match proxy {
            Proxy::Synod => {
                let (listen, node) =
                    (format!("--listen={address}"), format!("--endpoints={}", self.node.address));
                let mut server = start(&[
                    &self.synod.to_string_lossy(),
                    "gateway",
                    "--threads=1",
                    &listen,
                    &node,
                ])?;
                server.process.wait_until_ready()?;
                Ok(server)
            }
            Proxy::Nginx => {
                let mut server = fill(include_str!("nginx.conf"), "http2", "");
                if is_grpc {
                    server = server
                        .replace("proxy_set", "grpc_set")
                        .replace("proxy_pass http", "grpc_pass grpc");
                }
                let config = nginx_config(folder, "proxy", &server)?;
                start(&[
                    &nginx().to_string_lossy(),
                    "-p",
                    &folder.to_string_lossy(),
                    "-e",
                    "stderr",
                    "-c",
                    &config,
                ])
            }
            Proxy::Haproxy => {
                let config = fill(include_str!("haproxy.cfg"), "proto h2", "");
                start(&["haproxy", "-db", "-f", &write(folder, "haproxy.cfg", &config)?])
            }
        }
    }
}

impl Server {
    /// An nginx with a fixed response.
    pub fn http_service(address: SocketAddr, folder: &Path) -> Result<Server> {
        let server =
            format!("server {{ listen {address} backlog=4096; return 200 'Hello, World!'; }}");
        let (config, root) = (nginx_config(folder, "service", &server)?, folder.to_string_lossy());
        let nginx = nginx().display().to_string();
        let words = [nginx.as_str(), "-p", &root, "-e", "stderr", "-c", &config];
        Server::start(&other_cores(), &words, address, folder)
    }

    pub fn start(
        cores: &str,
        words: &[&str],
        address: SocketAddr,
        folder: &Path,
    ) -> Result<Server> {
        let arguments: Vec<_> =
            ["-c", cores].iter().chain(words).map(|word| word.to_string()).collect();
        let (log, started) = (folder.join(format!("{}.log", address.port())), Instant::now());
        let mut process = Process::start(Path::new("taskset"), &arguments, log, Stdio::piped())?;
        while TcpStream::connect(address).is_err() {
            let is_starting = !process.has_ended() && started.elapsed() < START_TIMEOUT;
            ensure!(is_starting, "{} does not start: {}", words[0], process.log_tail());
            std::thread::park_timeout(Duration::from_millis(20));
        }
        Ok(Server { process, address })
    }
}

fn nginx_config(folder: &Path, name: &str, server: &str) -> Result<String> {
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path tmp;"));
    // Without a master, nginx never changes its user, but it still fails if the default one does not exist.
    let config = format!(
        "daemon off; master_process off; user root; pid {name}.pid;\n\
         events {{ worker_connections 20000; }}\n\
         http {{ access_log off; keepalive_requests 1000000000; {}\n{server} }}",
        temporary.join(" ")
    );
    write(folder, &format!("{name}.conf"), &config)
}

/// Returns the file's path.
pub fn write(folder: &Path, name: &str, text: &str) -> Result<String> {
    fs::write(folder.join(name), text)?;
    Ok(folder.join(name).to_string_lossy().into_owned())
}

/// A gRPC message with one string, as long as the HTTP response. It is both request and response.
pub const MESSAGE: &str = "\0\0\0\0\x08\x0a\x06Hello!";
pub const MESSAGE_FILE: &str = "hello.grpc";
const ROUTES: &str = "route = [{ name = 'grpc', path = '/hello.grpc', service = 'grpc' },
    { name = 'http', service = 'http' }]";
const START_TIMEOUT: Duration = Duration::from_secs(30);
