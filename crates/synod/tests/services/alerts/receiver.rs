//! A webhook that remembers what it has taken, and can be told to refuse.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use rustls::sign::SingleCertAndKey;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::Value;
use synod::client::tls::{certified_key, provider};

use synod_testkit::certificates::Certificate;
use synod_testkit::{TIMEOUT, wait_for};

pub struct Receiver {
    pub url: String,
    address: SocketAddr,
    record: Arc<Mutex<Record>>,
}

#[derive(Default)]
pub struct Record {
    pub refuses: bool,
    pub refused: usize,
    /// Of the last request.
    pub head: String,
    taken: Vec<Value>,
    has_ended: bool,
}

impl Receiver {
    pub fn start(certificate: Option<&Certificate>) -> Receiver {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, tls) = (listener.local_addr().unwrap(), certificate.map(config));
        let url =
            format!("http{}://{address}/hook?key=secret", if tls.is_some() { "s" } else { "" });
        let record = Arc::<Mutex<Record>>::default();
        let receiver = Receiver { url, address, record: record.clone() };
        std::thread::spawn(move || {
            let is_wanted = |_: &TcpStream| !record.lock().unwrap().has_ended;
            for stream in listener.incoming().flatten().take_while(is_wanted) {
                // A sender may die, or distrust it.
                drop(match tls.clone().map(|tls| ServerConnection::new(tls).unwrap()) {
                    Some(tls) => serve(StreamOwned::new(tls, stream), &record),
                    None => serve(stream, &record),
                });
            }
        });
        receiver
    }

    pub fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap()
    }

    /// Waits for so many messages with all these values among their labels; they must be just these.
    #[track_caller]
    pub fn wait_for_notifications(&self, labels: &[&str], statuses: &[&str]) -> Vec<Value> {
        let is_meant = |message: &&Value| {
            let has = message["commonLabels"].as_object().unwrap();
            labels.iter().all(|label| has.values().any(|value| value == label))
        };
        let received: Vec<Value> = wait_for(&format!("{labels:?} {statuses:?}"), TIMEOUT, || {
            let received: Vec<_> = self.record().taken.iter().filter(is_meant).cloned().collect();
            (received.len() >= statuses.len()).then_some(received)
        });
        let found: Vec<_> = received.iter().map(|one| one["status"].as_str().unwrap()).collect();
        assert_eq!(found, statuses, "{received:#?}");
        received
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.record().has_ended = true;
        drop(TcpStream::connect(self.address));
    }
}

fn serve(stream: impl Read + Write, record: &Mutex<Record>) -> io::Result<()> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut head)? > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body)?;
    let mut record = record.lock().unwrap();
    record.head = head;
    match record.refuses {
        true => record.refused += 1,
        false => record.taken.push(serde_json::from_slice(&body)?),
    }
    let status = if record.refuses { "503 Not now" } else { "200 OK" };
    write!(stream.get_mut(), "HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n")?;
    stream.get_mut().flush()
}

fn config(own: &Certificate) -> Arc<ServerConfig> {
    let [certificate, key] = [&own.certificate, &own.key].map(|path| std::fs::read(path).unwrap());
    let own = SingleCertAndKey::from(certified_key(&certificate, &key).unwrap());
    let config = ServerConfig::builder_with_provider(provider());
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    Arc::new(config.with_cert_resolver(Arc::new(own)))
}
