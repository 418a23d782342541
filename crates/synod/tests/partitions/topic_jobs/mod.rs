//! The records of topics in the SDK, on the command line and in jobs.

mod input;
mod output;
mod records;

use std::time::Duration;

use synod::client::{Remote, RemoteOptions};
use synod::topics::{Record, TopicClient, TopicError, Transaction};
use synod_testkit::cluster::Cluster;
use synod_testkit::process::Process;
use synod_testkit::{refused, succeed, synod};
use tokio::runtime::{Builder, Runtime};

struct Fixture {
    cluster: Cluster,
    client: TopicClient,
    runtime: Runtime,
}

/// Where a job runs.
const PLACES: [&str; 2] = ["--store ENDPOINTS", "--endpoints ENDPOINTS --staging DIR"];

impl Fixture {
    fn start(nodes: usize, flags: &[&str]) -> Fixture {
        let cluster = Cluster::start_with(nodes, flags);
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let remote = async { Remote::new(&cluster.clients(), RemoteOptions::default()) };
        Fixture { client: TopicClient::new(runtime.block_on(remote).unwrap()), cluster, runtime }
    }

    /// Fills in `ENDPOINTS` and `DIR`, and splits the line at spaces.
    fn with_arguments<T>(&self, line: &str, run: impl FnOnce(&[&str]) -> T) -> T {
        let flag = if line.contains("ENDPOINTS") { "" } else { " --endpoints ENDPOINTS" };
        let line = format!("{line}{flag}").replace("ENDPOINTS", &self.cluster.endpoints());
        let line = line.replace("DIR", self.cluster.folder().to_str().unwrap());
        run(&Vec::from_iter(line.split(' ')))
    }

    fn run(&self, line: &str) -> String {
        self.with_arguments(line, succeed)
    }

    fn spawn(&self, line: &str) -> Process {
        Process::start("command", &mut self.with_arguments(line, synod), self.cluster.folder())
    }

    #[track_caller]
    fn refuses(&self, line: &str, code: i32, expected: &str) {
        assert_contains(&self.with_arguments(line, |words| refused(words, code)), expected);
    }

    /// The records as `key=value`, separated by spaces.
    fn consume(&self, arguments: &str) -> String {
        let lines = self.run(&format!("topics consume {arguments} --key-separator ="));
        lines.trim_end().replace('\n', " ")
    }

    #[track_caller]
    fn wait<T>(&self, call: impl Future<Output = Result<T, TopicError>>) -> T {
        self.runtime.block_on(call).unwrap()
    }

    /// An open transaction that has written its ID to partition 0.
    fn transaction(&self, topic: &str, id: &str) -> Transaction {
        let mut open = self.wait(self.client.transaction(topic, id, Duration::from_mins(9)));
        self.wait(open.producer().send_to(0, record(id)));
        self.wait(open.producer().flush());
        open
    }
}

fn record(value: &str) -> Record {
    Record { value: Some(value.to_owned().into()), ..Record::default() }
}

#[track_caller]
fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "{text}");
}
