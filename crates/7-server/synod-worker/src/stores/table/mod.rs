//! `table://NAME`: the rows of a table as a job's input.
//!
//! Planning scans the table once, and divides all possible keys into ranges. If the job asks for a snapshot,
//! planning takes it and all tasks read it. Otherwise a task reads its range as it is then: no key appears
//! twice, but concurrent writes may or may not be seen.

mod scan;
mod snapshot;
mod version;

use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use synod_base::secret_tables::SECRET_TABLES;
use synod_base::{Wire, lock};
use synod_jobs::input::{InputFile, InputStore};
use synod_jobs::read_options::{ReadOptions, SnapshotMode, SplitSource};
use synod_jobs::{Framing, InputFormat, JobError, Progress};
use synod_state::kv::KeyRange;
use synod_tables::{Key, Page, Reply, Span, TableError};
use tokio::runtime::Handle;

use super::cluster::{ClusterData, Connection, not_an_input};
use scan::Scan;
pub use snapshot::HeldSnapshot;
pub(crate) use snapshot::Renewal;
use snapshot::Snapshot;
use version::Version;

pub(super) const SCHEME: &str = "table";

/// The key whose permissions apply to the table. `None` for other URLs.
pub(crate) fn permission_range(url: &Path) -> Option<KeyRange> {
    Some(KeyRange::one(format!("synod/rows/{}", name_of(url)?)))
}

/// Starts renewing the snapshots among the inputs of a plan.
pub(crate) fn renew_snapshots(data: &ClusterData, inputs: &[InputFile]) -> Vec<Renewal> {
    let snapshots = inputs.iter().filter_map(|input| snapshot_in(data, input));
    snapshots.map(|snapshot| Renewal::start(snapshot, &Handle::current())).collect()
}

fn snapshot_in(data: &ClusterData, input: &InputFile) -> Option<Arc<Snapshot>> {
    Some(Snapshot::new(data, name_of(&input.path)?, Version::of(input)?.views()?))
}

fn name_of(url: &Path) -> Option<&str> {
    url.to_str()?.strip_prefix("table://")
}

/// The tables of one job.
pub(super) struct TableRows {
    connection: Arc<Connection>,
    /// If set, only these may be read.
    inputs: Option<Vec<PathBuf>>,
    options: ReadOptions,
    /// By URL and ID, so that a split can name only a snapshot of its own table.
    snapshots: Mutex<BTreeMap<(PathBuf, u64), Arc<Snapshot>>>,
    /// Of the snapshots that were taken here.
    renewals: Mutex<Vec<Renewal>>,
}

impl TableRows {
    pub fn new(connection: Arc<Connection>, inputs: Option<&[PathBuf]>) -> Self {
        let (options, snapshots, renewals) = Default::default();
        TableRows { connection, inputs: inputs.map(<[_]>::to_vec), options, snapshots, renewals }
    }

    fn scan(&self, url: &Path, span: Span, requires_snapshot: bool) -> Result<Scan, JobError> {
        let is_same = |input: &PathBuf| input.as_os_str() == url.as_os_str();
        if self.inputs.as_ref().is_some_and(|inputs| !inputs.iter().any(is_same)) {
            return Err(not_an_input(url));
        }
        let is_readable =
            |name: &&str| !SECRET_TABLES.contains(name) && !synod_tables::is_draft(name);
        let Some(name) = name_of(url).filter(is_readable) else {
            return Err(JobError::BadSpec {
                what: format!("{}: jobs cannot read this table", url.display()),
            });
        };
        let (data, runtime) = self.connection.get(url)?.clone();
        let (url, name, remaining, pairs) =
            (url.into(), name.into(), Some(span), Cursor::default());
        Ok(Scan { data, runtime, url, name, snapshot: None, requires_snapshot, remaining, pairs })
    }

    fn snapshot(&self, input: &InputFile, id: u64) -> Option<Arc<Snapshot>> {
        lock(&self.snapshots).get(&(input.path.clone(), id)).cloned()
    }
}

impl InputStore for TableRows {
    fn list(
        &self,
        url: &Path,
        format: &InputFormat,
        progress: &Progress,
    ) -> Result<Vec<InputFile>, JobError> {
        let is_required = self.options.snapshot == SnapshotMode::Require;
        let mut scan = self.scan(url, Span::default(), is_required)?;
        let snapshot_id = (self.options.snapshot != SnapshotMode::Off).then(|| fastrand::u64(..));
        if snapshot_id.is_some() {
            scan.take_snapshot()?;
        }
        let renewal = scan.snapshot.clone().map(|snapshot| Renewal::start(snapshot, &scan.runtime));
        lock(&self.renewals).extend(renewal);
        let spans = divide(&mut scan, format.lines_per_split, progress)?;
        let snapshot = scan.snapshot.filter(|snapshot| !snapshot.is_lost());
        let mut views = snapshot.map(|snapshot| snapshot.views.to_bytes().to_vec());
        let splits = spans.into_iter().enumerate().map(|(index, (span, size_bytes))| {
            let (span, views) = (span.to_bytes().to_vec(), views.take());
            let version = Version { span, index, snapshot_id, is_required, views };
            let (version, bytes) = (serde_json::to_string(&version).ok(), size_bytes.max(1));
            InputFile {
                path: url.into(),
                bytes,
                modified: (0, 0),
                codec: None,
                version,
                whole: true,
            }
        });
        Ok(splits.collect())
    }

    fn open(&self, input: &InputFile, _: Range<u64>) -> Result<Box<dyn Read + Send>, JobError> {
        let version = Version::of(input).ok_or_else(|| not_an_input(&input.path))?;
        let snapshot = version.snapshot_id.and_then(|id| self.snapshot(input, id));
        let span = version.span().filter(|_| snapshot.is_some() || !version.is_required);
        let span = span.ok_or_else(|| not_an_input(&input.path))?;
        Ok(Box::new(Scan { snapshot, ..self.scan(&input.path, span, version.is_required)? }))
    }

    fn check_unchanged(&self, _: &InputFile) -> Result<(), JobError> {
        Ok(())
    }

    fn framing(&self) -> Option<Framing> {
        Some(Framing::Pairs)
    }

    fn with_options(&self, options: ReadOptions) -> Option<Arc<dyn InputStore>> {
        let mut store = TableRows::new(self.connection.clone(), self.inputs.as_deref());
        store.options = options;
        Some(Arc::new(store))
    }

    fn load_shared(&self, inputs: &[InputFile], index: usize) {
        if let Some(Version { snapshot_id: Some(id), index: own, .. }) = Version::of(&inputs[index])
            && let Some(first) = index.checked_sub(own).map(|first| &inputs[first])
            && let Ok((data, _)) = self.connection.get(&first.path)
            && let Some(snapshot) = snapshot_in(data, first)
        {
            lock(&self.snapshots).entry((first.path.clone(), id)).or_insert(snapshot);
        }
    }

    fn source_of(&self, input: &InputFile) -> SplitSource {
        let id = Version::of(input).and_then(|version| version.snapshot_id);
        match id.map(|id| self.snapshot(input, id)) {
            None => SplitSource::LiveTable,
            Some(Some(snapshot)) if !snapshot.is_lost() => SplitSource::Snapshot,
            Some(_) => SplitSource::LostSnapshot,
        }
    }
}

impl Drop for TableRows {
    fn drop(&mut self) {
        // On a cluster, the coordinator takes them over from the plan.
        if self.options.is_local {
            lock(&self.renewals).drain(..).for_each(Renewal::release_blocking);
        }
    }
}

/// Spans that cover all keys, each with the size of its rows.
fn divide(
    scan: &mut Scan,
    max_rows: Option<u64>,
    progress: &Progress,
) -> Result<Vec<(Span, u64)>, JobError> {
    let (mut spans, mut from, mut row_count, mut size_bytes) = (Vec::new(), Key::default(), 0, 0);
    while let Some(rows) = scan.next_rows()? {
        progress.step()?;
        for (key, value) in rows {
            if max_rows.map_or(size_bytes >= SPLIT_BYTES, |most| row_count >= most) {
                // The key itself would keep its whole page in memory.
                let bound = Key::from_stored(key.stored());
                spans.push((Span::new(from, bound.clone()), size_bytes));
                (from, row_count, size_bytes) = (bound, 0, 0);
            }
            row_count += 1;
            size_bytes += (key.stored().len() + value.len()) as u64;
        }
    }
    spans.push((Span { from, to: None }, size_bytes));
    Ok(spans)
}

fn page_of(reply: Reply) -> Result<Page, TableError> {
    if let Reply::Page(page) = reply { Ok(page) } else { Err(unexpected()) }
}

fn unexpected() -> TableError {
    TableError::Invalid("the response does not match the request".into())
}

const SPLIT_BYTES: u64 = 16 << 20;
