//! `synod move verify` for etcd: compares all keys of both sides at one revision, so writers need not stop.

use std::cmp::Ordering;
use std::io::Write;

use serde::Serialize;
use synod::client::{ClientError, Consistency, Kv, Remote};
use synod::kv::{KeyRange, KeyValue, RangeRequest};
use synod_base::Revision;
use synod_state::kv::follow::LISTS_PARTIAL_COPY;

use super::source::{Etcd, EtcdError, has_code};
use super::target::Synod;
use crate::cli::connect::block_on;
use crate::cli::import::{ProgressMeter, shown};
use crate::cli::moving::Verify;
use crate::cli::{Failure, Outcome, output};

pub(in crate::cli::moving) fn verify(command: &Verify) -> Outcome {
    block_on(Box::pin(async {
        let etcd = Etcd::connect(&command.source, command.target.cluster.timeout)?;
        let synod = Synod::connect(&command.target.cluster, &etcd)?;
        compare(&etcd, &synod).await?.report(command.json)
    }))
}

#[derive(Default, Serialize)]
pub struct Comparison {
    pub revision: i64,
    keys: u64,
    pub differences: u64,
    examples: Vec<String>,
}

pub(super) async fn compare(etcd: &Etcd, synod: &Synod) -> Result<Comparison, Failure> {
    let header = etcd.header().await?;
    synod.wait_for(header).await?;
    Ok(compare_at(etcd, synod, header.revision).await?)
}

/// Synod must have copied this revision.
pub(super) async fn compare_at(
    etcd: &Etcd,
    synod: &Synod,
    revision: Revision,
) -> Result<Comparison, EtcdError> {
    let mut comparison = Comparison { revision: revision.0, ..Comparison::default() };
    let mut old_keys = Keys::new(&etcd.remote, revision);
    let mut new_keys = Keys::new(&synod.remote, revision);
    let mut meter = ProgressMeter::new("verify", None, output::count);
    let (mut old, mut new, mut order) = (None, None, Ordering::Equal);
    loop {
        if order.is_le() {
            old = old_keys.next().await?;
        }
        if order.is_ge() {
            new = new_keys.next().await.map_err(EtcdError::Synod)?;
        }
        let Some(key) = old.iter().chain(&new).map(|kv| &kv.key).min() else {
            return Ok(comparison);
        };
        let has_key = |kv: &Option<KeyValue>| kv.as_ref().is_some_and(|kv| kv.key == *key);
        order = has_key(&new).cmp(&has_key(&old));
        comparison.keys += 1;
        meter.show(comparison.keys);
        let what = match order {
            Ordering::Equal if old == new => continue,
            Ordering::Equal => "has another value, revision or lease",
            Ordering::Less => "is only in etcd",
            Ordering::Greater => "is only in Synod",
        };
        comparison.differences += 1;
        if comparison.examples.len() < MAX_EXAMPLES {
            comparison.examples.push(format!("{} {what}", shown(key)));
        }
    }
}

impl Comparison {
    /// Fails if there is a difference.
    pub fn report(&self, json: bool) -> Outcome {
        let (mut out, keys) = (std::io::stdout().lock(), output::count(self.keys));
        let printed = match (json, self.differences) {
            (true, _) => output::print_json(&mut out, self),
            (false, 0) if self.keys == 1 => {
                writeln!(out, "1 key is equal at revision {}", self.revision)
            }
            (false, 0) => writeln!(out, "{keys} keys are equal at revision {}", self.revision),
            (false, _) => writeln!(out, "{}", self.examples.join("\n")),
        };
        match self.differences {
            // As a `Failure`, a closed pipe would end a finish early with the exit code 0.
            0 => printed.map_err(|error| Failure::Failed(error.to_string())),
            count => Err(Failure::Failed(format!(
                "{count} of {keys} keys differ at revision {}; move etcd to a new cluster",
                self.revision
            ))),
        }
    }
}

/// Reads all keys at a revision in order. Pages are large, because etcd counts all later keys for each.
pub struct Keys<'a> {
    remote: &'a Remote,
    next_page: Option<RangeRequest>,
    page: std::vec::IntoIter<KeyValue>,
}

impl<'a> Keys<'a> {
    pub fn new(remote: &'a Remote, revision: Revision) -> Self {
        Keys::of(remote, RangeRequest { revision, ..RangeRequest::default() })
    }

    /// The keys that Synod has copied so far, without their values.
    pub fn copied(remote: &'a Remote, revision: Revision) -> Self {
        let (keys_only, min_create_revision) = (true, LISTS_PARTIAL_COPY);
        Keys::of(
            remote,
            RangeRequest { revision, keys_only, min_create_revision, ..RangeRequest::default() },
        )
    }

    fn of(remote: &'a Remote, request: RangeRequest) -> Self {
        let first = RangeRequest { range: KeyRange::prefix(""), limit: MIN_PAGE_KEYS, ..request };
        Keys { remote, next_page: Some(first), page: Default::default() }
    }

    pub async fn next(&mut self) -> Result<Option<KeyValue>, ClientError> {
        while let Some(mut request) = self.next_page.take_if(|_| self.page.as_slice().is_empty()) {
            match self.remote.range(request.clone(), Consistency::Linearizable).await {
                Err(error) if has_code(&error, "OutOfRange") && request.limit > MIN_PAGE_KEYS => {
                    self.next_page = Some(RangeRequest { limit: MIN_PAGE_KEYS, ..request });
                }
                Err(error) => return Err(error),
                Ok((_, page)) => {
                    if let Some(last) = page.kvs.last().filter(|_| page.more) {
                        let bytes: usize = page.kvs.iter().map(|kv| kv.value.len() + 1).sum();
                        let fitting = request.limit * PAGE_BYTES / bytes as i64;
                        request.limit =
                            fitting.min(4 * request.limit).clamp(MIN_PAGE_KEYS, MAX_PAGE_KEYS);
                        request.range.key = [&last.key[..], &[0]].concat().into();
                        self.next_page = Some(request);
                    }
                    self.page = page.kvs.into_iter();
                }
            }
        }
        Ok(self.page.next())
    }
}

const MAX_EXAMPLES: usize = 20;
const MIN_PAGE_KEYS: i64 = 16;
const MAX_PAGE_KEYS: i64 = 10_000;
const PAGE_BYTES: i64 = 8 * 1024 * 1024;
