//! This router's copy of the catalog, and the tables that its sessions are using.
//!
//! Both are behind one lock. Once a pause is acknowledged, the table therefore gets no user until the pause
//! ends, and an acknowledgment stays true however late it reaches the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_base::Revision;
use synod_mysql_wire::SqlError;
use synod_sql::Catalog;

use crate::catalog_records::{CatalogRecords, deleted};
use crate::monitor::Monitor;

/// Held for one statement or transaction. A pause of a table that it has touched waits for its drop.
#[derive(Debug)]
pub struct Usage {
    view: Arc<Monitor<View>>,
    number: u64,
    catalog: Arc<Catalog>,
}

impl Usage {
    pub(crate) fn enter(view: &Arc<Monitor<View>>) -> Usage {
        let mut locked = view.lock();
        locked.last_usage += 1;
        let number = locked.last_usage;
        locked.touched.insert(number, BTreeSet::new());
        Usage { view: view.clone(), number, catalog: locked.catalog.clone() }
    }

    /// The catalog at entry. A table may have moved between then and its first [`touch`](Self::touch).
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// Records the use of a table. Returns false if it is paused and this is its first use, unless
    /// the pause is waiting for this `Usage` because of another table.
    ///
    /// Plan with a catalog that was read after this call.
    pub fn touch(&self, table: &str) -> bool {
        let View { touched, paused, draining, .. } = &mut *self.view.lock();
        let touched = touched.entry(self.number).or_default();
        // Only a version from before the pause is sure to be fenced if this router is not registered.
        let is_admitted = !paused.contains(table)
            || draining.contains(table)
                && !touched.is_disjoint(paused)
                && self.catalog.tables.get(table).is_none_or(|table| !table.is_paused);
        touched.contains(table) || is_admitted && touched.insert(table.to_owned())
    }
}

impl Drop for Usage {
    fn drop(&mut self) {
        let mut view = self.view.lock();
        let touched = view.touched.remove(&self.number).unwrap_or_default();
        if !touched.is_disjoint(&view.paused) && view.acknowledge() {
            drop(view);
            self.view.notify();
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct View {
    /// The newest valid catalog. Its version never decreases.
    pub(crate) catalog: Arc<Catalog>,
    /// Set while the stored catalog is invalid.
    damage: Option<SqlError>,
    /// As in [`CatalogRecords`].
    pub(crate) revision: Revision,
    pub(crate) root_revision: Revision,
    /// The newest version whose paused tables were all out of use.
    pub(crate) acknowledged: u64,
    paused: BTreeSet<String>,
    /// The tables that were paused after the last acknowledgment.
    draining: BTreeSet<String>,
    /// The tables of each live [`Usage`].
    touched: BTreeMap<u64, BTreeSet<String>>,
    last_usage: u64,
}

impl View {
    pub(crate) fn publish(view: &Monitor<View>, records: &CatalogRecords) {
        // A large catalog takes milliseconds to build and to free, so neither happens under the lock.
        let (assembled, previous) = (records.assemble(), view.lock().catalog.clone());
        view.modify(|view| {
            (view.revision, view.root_revision) = (records.revision, records.root_revision);
            match assembled {
                Ok(catalog) if catalog.version < previous.version => view.damage = Some(deleted()),
                Ok(catalog) => view.install(catalog),
                Err(error) => view.damage = Some(error),
            }
        });
    }

    pub(crate) fn checked_catalog(&self) -> Result<Arc<Catalog>, SqlError> {
        self.damage.clone().map_or_else(|| Ok(self.catalog.clone()), Err)
    }

    fn install(&mut self, catalog: Catalog) {
        // Sessions do not report tables outside the catalog, so any of them may be using a new one.
        for name in catalog.tables.keys().filter(|name| !self.catalog.tables.contains_key(*name)) {
            for touched in self.touched.values_mut() {
                touched.insert(name.clone());
            }
        }
        let paused = catalog.tables.iter().filter(|(_, table)| table.is_paused);
        let paused: BTreeSet<String> = paused.map(|(name, _)| name.clone()).collect();
        self.draining.extend(paused.difference(&self.paused).cloned());
        self.paused = paused;
        (self.catalog, self.damage) = (Arc::new(catalog), None);
        self.acknowledge();
    }

    fn acknowledge(&mut self) -> bool {
        let is_drained = self.touched.values().all(|touched| touched.is_disjoint(&self.paused));
        if is_drained {
            self.acknowledged = self.catalog.version;
            self.draining.clear();
        }
        is_drained
    }
}
