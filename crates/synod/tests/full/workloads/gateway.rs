//! Services behind the gateway.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::thread;

use serde_json::json;

use super::target::array;
use super::{Result, Target, Workload, require_equal};

/// Registers a new service, to which the gateway must then route.
#[derive(Default)]
pub struct Routes(Backend);

impl Workload for Routes {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let instance = json!({ "host": "127.0.0.1", "port": self.0.port, "tags": ["gateway"] });
        to.address.call("PUT", &path(to, number), &instance.to_string()).map(drop)
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let services = array(from.address.get("services")?["services"].take());
        let numbers = from.numbers(services.iter().map(|name| name.as_str().unwrap()));
        for host in numbers.iter().map(|number| from.key(*number)) {
            let response = from.address.gateway_request(&host)?;
            require_equal(&host, response.as_deref(), Some("hello"))?;
        }
        Ok(numbers)
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| from.address.delete(&path(from, number)))
    }
}

fn path(target: &Target, number: usize) -> String {
    format!("services/{0}/{0}", target.key(number))
}

/// An HTTP server that runs until the test's process ends.
pub struct Backend {
    pub port: u16,
    /// Of all responses.
    pub status: Arc<AtomicU16>,
}

impl Default for Backend {
    fn default() -> Backend {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, status) = (listener.local_addr().unwrap().port(), Arc::new(AtomicU16::new(200)));
        let backend = Backend { port, status: Arc::clone(&status) };
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut lines = BufReader::new(&stream).lines();
                while lines.next().is_some_and(|line| line.is_ok_and(|line| !line.is_empty())) {}
                let status = status.load(Ordering::SeqCst);
                let rest = "connection: close\r\ncontent-length: 5\r\n\r\nhello";
                // The node may have been killed.
                drop(stream.write_all(format!("HTTP/1.1 {status} -\r\n{rest}").as_bytes()));
            }
        });
        backend
    }
}
