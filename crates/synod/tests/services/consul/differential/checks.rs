//! Both servers run the same checks, each against a service of its own that records the requests.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::pair::{Pair, Server};
use synod_testkit::{TIMEOUT, wait_for};

#[test]
fn checks_send_the_same_requests_and_have_the_same_results_as_in_consul() {
    let Some(pair) = Pair::start() else { return };
    let urls = [
        "http://$AT",
        "http://$AT?q=1",
        "HTTP://$AT/capitals",
        "http://:$PORT/no-host",
        "http://localhost:$PORT/name#fragment",
        "http://monitor:p%40ss@$AT/escaped-password",
        "http://monitor:p@ss:@$AT/raw-password",
        "http://monitor@$AT/no-password",
        "http://$AT/a b/ü{}|?x={1}|%20",
        "http://$AT/a/../b//c",
        "http://$AT/status/204/",
        "http://$AT/status/429/",
        "http://$AT/status/503/",
        "http://$AT/status/302/",
        "http://$AT/status/300//not-followed",
        "http://$AT/status/304//not-followed",
        "http://$AT/status/301//status/503/",
        "http://$AT/status/308/../../up",
        "http://$AT/status/302/ftp:file",
        "http://u:p@$AT/status/302//relative",
        "http://u:p@$AT/status/302/SELF/absolute",
        "http://$AT/hops/9",
        "http://$AT/hops/10",
        "http://$AT/folded",
    ];
    let header = json!({"Authorization": ["t"], "Cookie": ["c"], "X-A": ["1", "2"]});
    let mut checks = Vec::from(urls.map(|url| json!({ "HTTP": url })));
    checks.extend([301, 302, 303, 307, 308].map(|code| {
        let url = format!("http://$AT/status/{code}//after-{code}");
        json!({"HTTP": url, "Method": "POST", "Body": "b", "Header": header})
    }));
    checks.extend([
        json!({"HTTP": "http://$AT/status/302/OTHER/other-host", "Header": header}),
        json!({"HTTP": "http://$AT/status/302//host", "Header": {"Host": ["web.test"]}}),
        json!({"HTTP": "http://$AT/status/302//head", "Method": "HEAD"}),
        json!({"HTTP": "http://$AT/empty-post", "Method": "POST", "Header": {"X-A": null}}),
        json!({"HTTP": "http://u:p@$AT/header-first", "Header": header}),
        json!({"HTTP": "http://$AT/own-agent", "Header": {"User-Agent": ["mine"]}}),
        json!({"TCP": "$AT"}),
        json!({"TCP": ":$PORT"}),
        json!({"TCP": "localhost:$PORT"}),
    ]);
    let services = pair.both().map(|server| Service::checked_by(server, &checks));
    let [consul, synod] = pair.both().map(results);
    for (number, check) in checks.iter().enumerate() {
        let [consul, synod] = [&consul, &synod].map(|all| &all[format!("service:{number}")]);
        assert_eq!(consul["Status"], synod["Status"], "{check}\n{consul}\n{synod}");
    }
    let [consul, synod] = services.map(|service| service.requests.lock().unwrap().clone());
    let only = |a: &BTreeSet<String>, b| Vec::from_iter(a.difference(b).cloned());
    assert_eq!(only(&consul, &synod), only(&synod, &consul), "only Consul's, only Synod's");
}

/// Waits until every check has run.
fn results(server: &Server) -> Value {
    wait_for("the results of all checks", TIMEOUT, || {
        let all = server.read("agent/checks");
        all.as_object()?.values().all(|check| check["Output"] != "").then_some(all)
    })
}

/// `/status/CODE/LOCATION` answers with that status, and `/hops/N` redirects N times.
#[derive(Clone)]
struct Service {
    port: String,
    requests: Arc<Mutex<BTreeSet<String>>>,
}

impl Service {
    fn checked_by(server: &Server, checks: &[Value]) -> Service {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port().to_string();
        let service = Service { port, requests: Arc::default() };
        let serving = service.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                serving.answer(&stream);
            }
        });
        for (number, mut check) in checks.iter().cloned().enumerate() {
            (check["Interval"], check["Timeout"]) = (json!("2s"), json!("60s"));
            let instance = json!({"Name": number.to_string(), "Check": check});
            let body = instance.to_string().replace("$AT", "127.0.0.1:$PORT");
            let body = body.replace("$PORT", &service.port);
            let response = server.send("PUT", "agent/service/register", &body);
            assert_eq!(response.status, 200, "{body}: {response:?}");
        }
        service
    }

    /// `None` for a connection without a request.
    fn answer(&self, mut stream: &TcpStream) -> Option<()> {
        let mut reader = BufReader::new(stream);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let mut head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let path = head.first()?.split(' ').nth(1)?.to_owned();
        let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body).ok()?;

        // Synod reads no body and does not tell one service where another is. It also fills in a
        // missing host.
        head.retain(|line| !line.starts_with("Accept-Encoding") && !line.starts_with("Referer"));
        head[1..].sort();
        let request = format!("{head:?} {body:?}").replace("Host: :", "Host: 127.0.0.1:");
        self.requests.lock().unwrap().insert(request.replace(&self.port, "$PORT"));

        let (status, location) = match path.splitn(4, '/').collect::<Vec<_>>()[..] {
            ["", "status", status, location] => (status, location.to_owned()),
            ["", "hops", left] if left != "0" => {
                ("302", (left.parse::<u8>().unwrap() - 1).to_string())
            }
            _ => ("200", String::new()),
        };
        let location = location.replace("SELF", &format!("http://127.0.0.1:{}", self.port));
        let header = match location.replace("OTHER", &format!("http://localhost:{}", self.port)) {
            _ if path == "/folded" => "X-Folded: a\r\n b\r\n".to_owned(),
            location if location.is_empty() => location,
            location => format!("Location: {location}\r\n"),
        };
        write!(stream, "HTTP/1.1 {status} X\r\n{header}Content-Length: 0\r\n\r\n").ok()
    }
}
