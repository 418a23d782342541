//! Runs each pair of configurations in the manual, and compares the gateway's answers with nginx's.

use std::net::TcpStream;
use std::process::Command;

use synod_testkit::clients::{is_installed, python, required, works};
use synod_testkit::port::Ports;
use synod_testkit::process::Process;

use super::actions::{ANN, HTPASSWD};
use super::backend::Backend;
use super::client::{block_on, grpc, http2};
use super::setup::{Gateway, Setup, curl, stdout, until};

const MANUAL: &str = include_str!("../../../../../docs/guides/gateway-from-nginx.md");

struct Proxies {
    nginx: Option<(Process, Ports)>,
    program: &'static str,
    gateway: Gateway,
    setup: Setup,
}

#[test]
fn the_five_configurations_of_the_manual_answer_as_nginx_does() {
    let found = ["nginx", "/usr/sbin/nginx"].into_iter().find(|program| works(program, &["-v"]));
    let Some(program) = required("nginx", found).filter(|_| is_installed("curl")) else { return };
    let (setup, backend) = (Setup::new(), Backend::start("a"));
    std::fs::create_dir_all(setup.0.folder().join("site/docs")).unwrap();
    for (name, lines) in [
        ("site/index.html", 200),
        ("site/docs/index.html", 300),
        ("site/a b.css", 180_000),
        ("site/empty.css", 0),
        ("upload", 40_000),
        ("large", 200_000),
    ] {
        setup.write(name, (0..lines).map(|line: u32| line.to_string() + "\n").collect::<String>());
    }
    setup.write("htpasswd", HTPASSWD);
    let files = std::fs::read_dir(setup.0.folder().join("site")).unwrap();
    stdout(setup.command("files put").args(files.map(|file| file.unwrap().path())).arg("site/"));
    setup.run(&format!("put synod/gateway-secrets/staff {HTPASSWD}"));
    let mut proxies = Proxies { nginx: None, program, gateway: setup.gateway(""), setup };
    until("its status", || proxies.setup.run("gateway status").contains(&proxies.gateway.address));
    assert_eq!(MANUAL.matches("```nginx").count(), 5);
    django(&mut proxies, &backend.address);
    single_page_application(&mut proxies, &backend.address);
    websockets(&mut proxies);
    grpc_service(&mut proxies);
    prefix(&mut proxies, &backend.address);
}

fn django(proxies: &mut Proxies, service: &str) {
    proxies.configure("Django", service);
    proxies.compare("x-frame-options content-range got-host got-x-real-ip got-x-forwarded-proto got-content-length", &[
(200, "/polls/?a=%20", &["-HX-Real-IP: 192.0.2.1"]),
(200, "/up", &["-Tupload", "-HTransfer-Encoding: chunked"]),
(413, "/up", &["-Tlarge"]),
(200, "/static/a%20b.css", &[]),
(200, "/static/empty.css", &[]),
(200, "/static/docs/", &["-I", "-o/dev/null"]),
(206, "/static/a%20b.css", &["-r1048000-1049000"]),
(416, "/static/a%20b.css", &["-r9000000-"]),
(304, "/static/index.html", &["-HIf-None-Match: *"]),
(301, "/static/docs?a", &[]),
(404, "/static/missing.css", &[]),
(405, "/static/index.html", &["-da"]),
]);
}

fn single_page_application(proxies: &mut Proxies, service: &str) {
    proxies.configure("A single-page", service);
    proxies.compare(
        "content-encoding vary",
        &[
            (200, "/", &[]),
            (200, "/users/7?tab=a", &["--compressed"]),
            (200, "/a%20b.css", &["--compressed"]),
            (200, "/docs/", &[]),
            (301, "/docs", &[]),
            (404, "/missing.js", &[]),
            (200, "/api/caf%C3%A9/a%3Fb?c=d", &["-da=b"]),
        ],
    );
}

fn websockets(proxies: &mut Proxies) {
    let script = || python("websockets", "python/gateway_websocket.py");
    let Some(mut command) = required("websockets", script()) else { return };
    let mut server = proxies.setup.start(&mut command);
    proxies
        .configure("WebSockets", server.wait_for_output(|printed| printed.ends_with('\n')).trim());
    for port in proxies.ports() {
        let mut client = proxies.setup.start(script().unwrap().arg(port.to_string()));
        client.wait_for_output(|printed| printed == "echoed\n");
    }
    proxies.compare("", &[(426, "/", &[])]);
}

/// The service is the node's etcd API.
fn grpc_service(proxies: &mut Proxies) {
    proxies.configure("gRPC", &proxies.setup.0.endpoints());
    for (method, status) in [("Maintenance/Status", "0"), ("KV/Put", "3"), ("KV/Unknown", "12")] {
        let [nginx, gateway] = proxies.ports().map(|port| {
            let address = format!("127.0.0.1:{port}");
            let url = format!("http://{address}/etcdserverpb.{method}");
            let headers = block_on(async { grpc(&mut http2(&address).await, &url, "1H").await });
            assert_eq!(headers["grpc-status"], status);
            ["content-type", "grpc-message"].map(|name| headers.get(name).cloned())
        });
        assert_eq!(nginx, gateway);
    }
    for port in proxies.ports() {
        let value = proxies
            .setup
            .run(&format!("get synod/gateway-secrets/staff --endpoints 127.0.0.1:{port}"));
        assert!(value.contains(HTPASSWD.trim()));
    }
}

fn prefix(proxies: &mut Proxies, service: &str) {
    proxies.configure("An application under", service);
    proxies.compare(
        "www-authenticate got-x-forwarded-prefix",
        &[
            (301, "/wiki?a", &[]),
            (401, "/wiki/", &[]),
            (401, "/wiki/", &["-uann:wrong"]),
            (200, "/wiki/a%20b?c", &["-H", ANN, "-HReply-Location: /login?a"]),
            (200, "/wiki/", &["-H", ANN, "-HReply-Location: https://other.test/"]),
            (404, "/wikipedia", &[]),
        ],
    );
}

impl Proxies {
    fn configure(&mut self, heading: &str, service: &str) {
        let section = MANUAL.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
        let (ports, folder) = (Ports::claim(1), self.setup.0.folder().display().to_string());
        let section = section
            .replace("127.0.0.1:8000", service)
            .replace("/srv", &folder)
            .replace("listen 80", &format!("listen {}", ports.address(0)));
        let block =
            |language| section.split("```").find_map(|own| own.strip_prefix(language)).unwrap();
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|kind| format!("{kind}_temp_path temp;"));
        self.setup.write(
            "nginx.conf",
            format!(
                "daemon off; master_process off; pid nginx.pid; events {{}}
                 http {{ access_log off; absolute_redirect off;
                         types {{ text/html html; text/css css; }}
                         {} server {{ {} }} }}",
                paths.concat(),
                block("nginx")
            ),
        );
        let process = self.setup.start(Command::new(self.program).args([
            "-p",
            &folder,
            "-e",
            "stderr",
            "-c",
            "nginx.conf",
        ]));
        self.setup.apply(block("toml"));
        until("nginx", || TcpStream::connect(ports.address(0)).is_ok());
        self.nginx = Some((process, ports));
    }

    fn ports(&self) -> [u16; 2] {
        [&self.nginx.as_ref().unwrap().1, &self.gateway.ports].map(|ports| ports.number(0))
    }

    /// Each request has its status, its path and further arguments of curl. The proxies' own error and
    /// redirect pages differ, and so does the HTTP version towards the service.
    fn compare(&self, headers: &str, requests: &[(u16, &str, &[&str])]) {
        for (status, path, arguments) in requests {
            let mut names: Vec<_> = headers.split_whitespace().chain(["got", "location"]).collect();
            if *status < 300 {
                names.extend(["content-type", "content-length"]);
            } else {
                names.retain(|name| *name != "vary");
            }
            let format = format!("-w|%{{http_code}}\n%header{{{}}}", names.join("}\n%header{"));
            let [nginx, gateway] = self.ports().map(|port| {
                let mut curl = curl(&format!("-HHost:web 127.0.0.1:{port}{path}"));
                let output =
                    stdout(curl.arg(&format).args(*arguments).current_dir(self.setup.0.folder()));
                let (body, head) = output.rsplit_once('|').unwrap();
                (head.replace("HTTP/1.0", "HTTP/1.1"), body.to_owned())
            });
            assert_eq!(
                (&gateway.0, gateway.0[..3].parse()),
                (&nginx.0, Ok(*status)),
                "{path} {arguments:?}"
            );
            assert!(*status >= 300 || gateway.1 == nginx.1, "the bodies of {path} differ");
        }
    }
}
