//! The metrics that name the foreign and the damaged backups in a schedule's location.

use std::sync::{Arc, Mutex, PoisonError};

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use synod_archive::{BackupError, Location};

type Gauges = Family<Vec<(&'static str, String)>, Gauge>;

#[derive(Clone, Default)]
pub(super) struct LocationReport {
    foreign: Gauges,
    damaged: Gauges,
    /// What this node's last retention has found.
    damaged_paths: Arc<Mutex<Vec<String>>>,
}

impl LocationReport {
    pub fn new(registry: &mut Registry) -> Self {
        let report = LocationReport::default();
        let help = "Backups of another cluster in the location, by the newest of them";
        registry.register("synod_backup_foreign", help, report.foreign.clone());
        let help = "1 for each backup that retention has found damaged";
        registry.register("synod_backup_damaged", help, report.damaged.clone());
        report
    }

    pub fn set_damaged(&self, paths: Vec<String>) {
        *self.damaged_paths.lock().unwrap_or_else(PoisonError::into_inner) = paths;
    }

    /// Blocks while it lists the location.
    pub fn update(&self, location: &Location) -> Result<(), BackupError> {
        let foreign = location.foreign()?;
        self.foreign.clear();
        for series in foreign.iter().rev().take(MAX_FILES) {
            let id = if series.has_same_cluster_id { "same" } else { "other" };
            let labels = vec![file_label(&series.newest), ("cluster_id", id.into())];
            self.foreign.get_or_create(&labels).set(series.count as i64);
        }
        let damaged = self.damaged_paths.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let existing = if damaged.is_empty() { Vec::new() } else { location.paths()? };
        self.damaged.clear();
        for path in damaged.iter().filter(|path| existing.contains(path)).take(MAX_FILES) {
            self.damaged.get_or_create(&vec![file_label(path)]).set(1);
        }
        Ok(())
    }
}

/// The registry does not escape the values of labels.
fn file_label(path: &str) -> (&'static str, String) {
    let name = path.rsplit_once('/').map_or(path, |(_, name)| name);
    ("file", name.replace(|c: char| !c.is_ascii_alphanumeric() && !".-_".contains(c), "?"))
}

const MAX_FILES: usize = 16;
