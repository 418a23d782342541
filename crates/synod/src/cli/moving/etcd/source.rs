//! [`Etcd`]: the requests that a move sends to its source.

use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use synod::client::{ClientError, Consistency, Header, Kv, Remote, RemoteOptions};
use synod::kv::{KeyRange, RangeRequest};
use synod_base::{LeaseId, Revision};
use synod_server::SourceSnapshot;

use crate::cli::import::ProgressMeter;
use crate::cli::moving::Source;
use crate::cli::moving::url::Url;
use crate::cli::{Failure, output};

pub(in crate::cli::moving) struct Etcd {
    pub remote: Remote,
    pub url: Url,
}

/// Keeps etcd's errors apart, because the usual advice for a [`ClientError`] is about Synod.
pub enum EtcdError {
    Request(ClientError),
    /// A request to Synod has failed.
    Synod(ClientError),
    Other(Failure),
}

impl Etcd {
    /// Call it inside a runtime.
    pub fn connect(source: &Source, request_timeout: Duration) -> Result<Etcd, Failure> {
        let url = Url::parse(source, 2379)?;
        let options = RemoteOptions { request_timeout, ..RemoteOptions::default() };
        Ok(Etcd { remote: Remote::with_access(&url.endpoints, options, &url.access)?, url })
    }

    /// Has the cluster's ID and its current revision. The answering member has applied all earlier writes.
    pub async fn header(&self) -> Result<Header, EtcdError> {
        Ok(self.remote.get("\0").await?.0)
    }

    /// The granted TTL in seconds, if the lease exists.
    pub async fn ttl(&self, lease: LeaseId) -> Result<Option<i64>, EtcdError> {
        let (_, left) = self.remote.lease_time_to_live(lease, false).await?;
        Ok(Some(left.granted_seconds).filter(|ttl| *ttl > 0))
    }

    /// Downloads a snapshot into a file without a name.
    pub async fn snapshot(&self) -> Result<SourceSnapshot, EtcdError> {
        let unwritable = |error: io::Error| {
            Failure::Failed(format!("cannot store etcd's snapshot: {error}; see TMPDIR"))
        };
        self.header().await?;
        let mut file = tempfile::tempfile().map_err(unwritable)?;
        let mut chunks = self.remote.snapshot().await?;
        let (mut meter, mut bytes) = (ProgressMeter::new("receive", None, output::size), 0);
        while let Some(chunk) = chunks.next().await? {
            file.write_all(&chunk).map_err(unwritable)?;
            bytes += chunk.len() as u64;
            meter.show(bytes);
        }
        Ok(SourceSnapshot::open(file).map_err(Failure::from)?)
    }

    /// Calls a method that is safe to repeat.
    pub async fn call<T: Message + Default>(
        &self,
        path: &'static str,
        request: Vec<u8>,
    ) -> Result<T, EtcdError> {
        Ok(call(&self.remote, path, request).await?)
    }
}

pub async fn call<T: Message + Default>(
    remote: &Remote,
    path: &'static str,
    request: Vec<u8>,
) -> Result<T, ClientError> {
    let response: Bytes = remote.call_unary(path, request.into(), true, Ok).await?;
    T::decode(response).map_err(|_| ClientError::UnexpectedAnswer { request: path })
}

/// At this revision, or with 0 at the current one.
pub async fn count_keys(
    remote: &Remote,
    prefix: &'static str,
    revision: Revision,
) -> Result<u64, ClientError> {
    let range = KeyRange::prefix(prefix);
    let request = RangeRequest { range, revision, count_only: true, ..RangeRequest::default() };
    Ok(remote.range(request, Consistency::Linearizable).await?.1.count as u64)
}

pub fn has_code(error: &ClientError, name: &str) -> bool {
    matches!(error, ClientError::Status { code, .. } if code == name)
}

impl From<ClientError> for EtcdError {
    fn from(error: ClientError) -> Self {
        EtcdError::Request(error)
    }
}

impl From<Failure> for EtcdError {
    fn from(failure: Failure) -> Self {
        EtcdError::Other(failure)
    }
}

impl From<EtcdError> for Failure {
    fn from(error: EtcdError) -> Self {
        let text = match error {
            EtcdError::Request(error) => output::plain(&error.to_string()),
            EtcdError::Synod(error) => return error.into(),
            EtcdError::Other(failure) => return failure,
        };
        let hint = if text.contains("permission denied") || text.contains("user name is empty") {
            "; a move needs the root role, as in etcd://root:PASSWORD@HOST"
        } else if text.contains("certificate") || text.contains("TLS") {
            "; see --source-cacert, --source-cert and --source-key"
        } else if text.contains("has been compacted") {
            " during the comparison; try again, or let etcd keep more history"
        } else {
            ""
        };
        Failure::Failed(format!("etcd: {text}{hint}"))
    }
}

/// For requests about single leases.
pub const CONCURRENT_REQUESTS: usize = 64;
