//! The metrics that identify the key of a node's schedule, and the keys of the backups in its location.
//! `synod doctor` compares them. They show only IDs, which the header of every backup has too.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use synod_archive::{BackupError, BackupKey, KeyId, Location};
use synod_base::lock;
use synod_net::metrics::AddMetric;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

type Gauges = Family<[(&'static str, String); 1], Gauge>;

#[derive(Clone)]
pub(super) struct KeyReport {
    node_key: Gauges,
    backup_counts: Gauges,
    /// The key of each backup, by its path. A backup never changes, so its header is read only once.
    backup_keys: Arc<Mutex<BTreeMap<String, KeyId>>>,
}

impl KeyReport {
    pub fn new(registry: &mut Registry) -> Self {
        let help =
            "1, with the ID of the key that this node's schedule uses, or none, or unreadable";
        let node_key = registry.add("synod_backup_key", help);
        let help = "Backups in the location, by the ID of their key";
        let backup_counts = registry.add("synod_backup_files", help);
        KeyReport { node_key, backup_counts, backup_keys: Arc::default() }
    }

    /// Keeps reading the key file, which may change at any time. It needs neither a leader nor the location.
    pub async fn watch_key(&self, key_file: Option<PathBuf>) -> Infallible {
        let mut shown = String::new();
        loop {
            let path = key_file.clone();
            let read = spawn_blocking(move || path.as_deref().map(BackupKey::read).transpose());
            let key = read.await.unwrap_or_else(|error| Err(error.into()));
            let id = match &key {
                Ok(key) => KeyId::of(key.as_ref()).to_string(),
                Err(_) => "unreadable".to_owned(),
            };
            if id != shown {
                if let Err(error) = key {
                    tracing::warn!("cannot read --backup-key-file: {error}");
                }
                self.node_key.clear();
                self.node_key.get_or_create(&[("key_id", id.clone())]).set(1);
                shown = id;
            }
            sleep(KEY_READ_INTERVAL).await;
        }
    }

    /// Blocks while it lists the location, and reads the headers of new backups.
    pub fn count_backups(&self, location: &Location) -> Result<(), BackupError> {
        let paths = location.paths()?;
        let mut keys = lock(&self.backup_keys);
        let mut known = std::mem::take(&mut *keys);
        let mut counts = BTreeMap::<String, i64>::new();
        for path in paths {
            match known.remove(&path).map_or_else(|| location.key_id_of(&path), Ok) {
                Ok(id) => {
                    *counts.entry(id.to_string()).or_default() += 1;
                    keys.insert(path, id);
                }
                // Retention reports the backups that it cannot read.
                Err(error) => tracing::debug!("cannot read the header of {path}: {error}"),
            }
        }
        self.backup_counts.clear();
        for (id, count) in counts.into_iter().take(MAX_KEYS) {
            self.backup_counts.get_or_create(&[("key_id", id)]).set(count);
        }
        Ok(())
    }
}

const KEY_READ_INTERVAL: Duration = Duration::from_secs(5);
const MAX_KEYS: usize = 64;
