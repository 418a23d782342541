//! The systems outside a cluster, which only the cluster in charge may touch.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, synod, wait_for};

use crate::faults::cluster::Cluster;
use crate::workloads::{Address, eventually};

pub struct Outside {
    webhook: Endpoint,
    instance: Endpoint,
    certificate_authority: Endpoint,
    directory: PathBuf,
}

impl Outside {
    /// Gives the cluster a webhook, and an alert for an instance that fails its health checks.
    pub fn attach(cluster: &Cluster) -> Outside {
        let [webhook, instance, certificate_authority] = [200, 500, 400].map(Endpoint::start);
        let address = &cluster.nodes[0].address;
        address.cli(&format!("alerts webhook set http://{}/", webhook.address));
        address.cli("alerts rules create instance critical for 1s");
        let check = "--id failing --http / --interval 1s";
        address.cli(&format!("services register outside {} {check}", instance.address));
        wait_for("the original's alert", TIMEOUT, || (webhook.calls() > 0).then_some(()));
        Outside { webhook, instance, certificate_authority, directory: cluster.path("outside") }
    }

    /// Takes these from the original, so that every later call is from a cluster with its backup.
    pub fn detach(&self, original: &Address) {
        original.cli("alerts webhook delete");
        original.cli("services deregister failing");
        wait_for("the original's last call", TIMEOUT, || {
            let calls =
                [&self.webhook, &self.instance].map(|endpoint| endpoint.count.swap(0, SeqCst));
            (calls == [0, 0] && self.is_untouched_for(Duration::from_secs(2))).then_some(())
        });
    }

    pub fn backup_flags(&self) -> [String; 2] {
        let location = self.directory.join("backups");
        [format!("--backup-to={}", location.display()), "--backup-every=5s".into()]
    }

    /// Submits a job that writes a local file, and starts a gateway that wants a certificate.
    pub fn add_work(&self, address: &Address) -> Process {
        let (input, output) = (self.directory.join("input"), self.directory.join("output"));
        fs::create_dir_all(&self.directory).unwrap();
        fs::write(&input, "word").unwrap();
        let job = format!("run wordcount {} --output {}", input.display(), output.display());
        eventually("the job's submission", || address.try_cli(&format!("{job} --background")));
        let command = format!(
            "gateway --stop-with-stdin --listen 127.0.0.1:0,http://127.0.0.1:0 \
             --listen-admin 127.0.0.1:0 --acme-directory https://{}/ --acme-accept-terms \
             --acme-domains shop.test",
            self.certificate_authority.address
        );
        let mut gateway =
            Process::start("gateway", &mut synod(&address.arguments(&command)), &self.directory);
        gateway.wait_for_output(|printed| printed.contains(" ready: "));
        gateway
    }

    /// For a secure cluster, which confines jobs.
    pub fn job_flag(&self) -> String {
        fs::create_dir_all(&self.directory).unwrap();
        format!("--job-directories={}", self.directory.display())
    }

    #[track_caller]
    pub fn require_untouched(&self) {
        // Health checks and alerts have intervals of a second.
        let is_untouched = self.is_untouched_for(Duration::from_secs(3));
        assert!(is_untouched, "a copy has touched the outside: {:?}", self.effects());
    }

    pub fn wait_for_all_effects(&self) {
        let mut seen = BTreeSet::new();
        wait_for("all five effects", TIMEOUT, || {
            for effect in self.effects().into_iter().filter(|effect| seen.insert(*effect)) {
                println!("seen outside: {effect}");
            }
            (seen.len() == 5).then_some(())
        });
    }

    fn is_untouched_for(&self, time: Duration) -> bool {
        thread::sleep(time);
        self.effects().is_empty()
    }

    fn effects(&self) -> Vec<&'static str> {
        let backups = fs::read_dir(self.directory.join("backups"));
        let effects = [
            ("a webhook", self.webhook.calls() > 0),
            ("a health check", self.instance.calls() > 0),
            ("an ACME order", self.certificate_authority.calls() > 0),
            ("a backup", backups.is_ok_and(|mut files| files.next().is_some())),
            ("a job's output", self.directory.join("output").exists()),
        ];
        effects.into_iter().filter_map(|(effect, is_seen)| is_seen.then_some(effect)).collect()
    }
}

/// Counts its connections, and answers each with one HTTP status, until the test's process ends.
struct Endpoint {
    address: String,
    count: Arc<AtomicUsize>,
}

impl Endpoint {
    fn start(status: u16) -> Endpoint {
        let (listener, count) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::default());
        let address = listener.local_addr().unwrap().to_string();
        let endpoint = Endpoint { address, count: Arc::clone(&count) };
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                count.fetch_add(1, SeqCst);
                let response = format!("HTTP/1.1 {status} -\r\ncontent-length: 0\r\n\r\n");
                // The caller may have been killed.
                drop(
                    stream
                        .read(&mut [0; 65536])
                        .and_then(|_| stream.write_all(response.as_bytes())),
                );
            }
        });
        endpoint
    }

    fn calls(&self) -> usize {
        self.count.load(SeqCst)
    }
}
