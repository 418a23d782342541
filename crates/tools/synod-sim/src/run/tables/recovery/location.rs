//! [`Location`]: the files of a continuous backup, in memory.
//!
//! Until the cluster is healed, a call may be slow, fail, or lose its reply. A write can also take effect
//! long after its caller has got an error or has crashed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use synod_base::{GroupId, lock};
use synod_recovery::{
    BaseHeader, BaseName, Listing, LogFile, LogHeader, LogName, LogStore, ShipError,
};
use tokio::time::sleep;

use super::super::checker::Shared;

#[derive(Clone)]
pub(super) struct Location {
    pub files: Arc<Mutex<Files>>,
    checker: Shared,
    rng: Arc<Mutex<Rng>>,
}

/// By their names.
#[derive(Default)]
pub(super) struct Files {
    pub logs: BTreeMap<String, LogFile>,
    pub bases: BTreeMap<String, Base>,
}

/// A base file together with its backup.
pub(super) struct Base {
    pub header: BaseHeader,
    /// The pairs are encoded as in `StateChunk`.
    pub chunks: Vec<(GroupId, Bytes)>,
}

impl Files {
    /// Lists all bases, and the log files whose names sort after `after`.
    pub fn listing(&self, after: &str) -> Listing {
        let later = self.logs.iter().filter(|(name, _)| name.as_str() > after);
        let logs = later
            .map(|(name, file)| (LogName::parse(name).expect("the name parses"), size_of(file)));
        let bases = self.bases.keys().map(|name| BaseName::parse(name).expect("the name parses"));
        Listing::new(logs, bases.collect())
    }
}

impl Location {
    pub fn new(checker: Shared, rng: Rng) -> Self {
        Location { files: Arc::default(), checker, rng: Arc::new(Mutex::new(rng)) }
    }

    pub async fn put_base(&self, name: &BaseName, base: Base) -> Result<(), ShipError> {
        let name = name.to_string();
        self.write(move |files| drop(files.bases.insert(name, base))).await
    }

    async fn write(
        &self,
        change: impl FnOnce(&mut Files) + Send + 'static,
    ) -> Result<(), ShipError> {
        self.travel().await?;
        let (files, delay) = (self.files.clone(), self.delay());
        let written = tokio::spawn(async move {
            sleep(delay).await;
            change(&mut lock(&files));
        });
        self.travel().await.inspect_err(|_| self.checker.open().count("lost_upload_replies"))?;
        written.await.expect("a write does not panic");
        Ok(())
    }

    /// Carries a request or its reply.
    async fn travel(&self) -> Result<(), ShipError> {
        sleep(self.delay()).await;
        match self.has_fault(CALLS_PER_FAILURE) {
            true => Err(ShipError::Location("the location does not answer".into())),
            false => Ok(()),
        }
    }

    fn delay(&self) -> Duration {
        let longest_ms = if self.has_fault(CALLS_PER_DELAY) { 3_000 } else { 10 };
        Duration::from_millis(lock(&self.rng).u64(..longest_ms))
    }

    fn has_fault(&self, one_in: u32) -> bool {
        !self.checker.open().is_healed && lock(&self.rng).u32(..one_in) == 0
    }
}

impl LogStore for Location {
    fn key_id(&self) -> String {
        String::new()
    }

    async fn list(&self, after: String) -> Result<Listing, ShipError> {
        self.travel().await?;
        let listing = lock(&self.files).listing(&after);
        self.travel().await.and(Ok(listing))
    }

    async fn header(&self, name: LogName) -> Result<Option<LogHeader>, ShipError> {
        self.travel().await?;
        Ok(lock(&self.files).logs.get(&name.to_string()).map(|file| file.header.clone()))
    }

    async fn put(&self, name: LogName, file: LogFile) -> Result<u64, ShipError> {
        let size_bytes = size_of(&file);
        let stored = self.write(move |files| drop(files.logs.insert(name.to_string(), file)));
        stored.await.and(Ok(size_bytes))
    }
}

fn size_of(file: &LogFile) -> u64 {
    file.pages.iter().map(|page| page.size_bytes() as u64).sum()
}

const CALLS_PER_FAILURE: u32 = 30;
const CALLS_PER_DELAY: u32 = 60;
