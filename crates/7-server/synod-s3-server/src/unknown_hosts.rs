//! Decides whether a host name that no setting lists starts with a bucket.
//!
//! `NAME.localhost` means the bucket NAME, whether or not that exists, unless it may name the service itself.
//! Any other name that starts with a bucket is refused: its client probably means that bucket, so reading
//! one from the path would reach other objects.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use synod_base::lock;
use synod_files::FileError;
use synod_files::objects::Objects;
use synod_s3::{Code, Operation, Request, Result, S3Error, check_bucket_name};

use crate::responses::failed;

pub(crate) struct UnknownHosts {
    /// With all permissions, only for finding buckets.
    objects: Objects,
    /// MinIO takes no bucket from `NAME.localhost`, so its clients may have one in the path too.
    is_like_minio: bool,
    /// The names that were recently found not to be buckets.
    absent: Mutex<HashMap<String, Instant>>,
}

impl UnknownHosts {
    pub fn new(objects: Objects, is_like_minio: bool) -> Self {
        UnknownHosts { objects, is_like_minio, absent: Mutex::default() }
    }

    /// Gives the request the bucket of its host name, leaves it the one in its path, or refuses it.
    pub async fn resolve(&self, request: &mut Request) -> Result<()> {
        let Some(host) = request.unknown_host.clone() else { return Ok(()) };
        if let Some(name) = host.strip_suffix(".localhost")
            && !name.is_empty()
        {
            if !self.may_name_service(name) {
                if !self.exists(name).await? && self.has_bucket_in_path(request).await? {
                    return Err(Code::NoSuchBucket.because(format!(
                        "the bucket {name} does not exist; if {host} is the endpoint and the bucket is in \
                         the path, start the node with --s3-domains {host}"
                    )));
                }
                return request.use_bucket_of_host(name.into());
            } else if needs_bucket(request) || self.exists(name).await? {
                if self.has_bucket_in_path(request).await? {
                    return Err(ambiguous(&host, name.len()));
                }
                return request.use_bucket_of_host(name.into());
            }
        }
        for (dot, _) in host.match_indices('.') {
            let name = &host[..dot];
            if dot <= MAX_BUCKET_BYTES && name != request.bucket && self.is_listed(name).await? {
                return Err(ambiguous(&host, dot));
            }
        }
        Ok(())
    }

    /// Whether clients may use `NAME.localhost` as their endpoint, with the bucket in the path.
    fn may_name_service(&self, name: &str) -> bool {
        self.is_like_minio || name.split('.').any(|label| SERVICE_LABELS.contains(&label))
    }

    async fn has_bucket_in_path(&self, request: &Request) -> Result<bool> {
        Ok(creates_bucket(request) || self.exists(&request.bucket).await?)
    }

    /// Like `exists`, but it may miss a bucket that is new.
    async fn is_listed(&self, name: &str) -> Result<bool> {
        if lock(&self.absent).get(name).is_some_and(|read_at| read_at.elapsed() < CACHE_TIME) {
            return Ok(false);
        } else if self.exists(name).await? {
            return Ok(true);
        }
        let mut absent = lock(&self.absent);
        if absent.len() >= MAX_CACHED_NAMES {
            absent.clear();
        }
        absent.insert(name.to_owned(), Instant::now());
        Ok(false)
    }

    async fn exists(&self, name: &str) -> Result<bool> {
        match self.objects.bucket(name).await {
            Err(FileError::NoBucket(_) | FileError::Invalid(_)) => Ok(false),
            found => found.map(|_| true).map_err(failed),
        }
    }
}

/// Whether the path has no bucket although the operation needs one.
fn needs_bucket(request: &Request) -> bool {
    request.bucket.is_empty() && Operation::of(request) != Ok(Operation::ListBuckets)
}

/// Whether the request is a valid CreateBucket if its path has the bucket. With a dot, the name is more
/// likely that of an empty file.
fn creates_bucket(request: &Request) -> bool {
    Operation::of(request) == Ok(Operation::CreateBucket)
        && request
            .header("content-length")
            .map_or_else(|| request.header("transfer-encoding").is_none(), |length| length == "0")
        && check_bucket_name(&request.bucket).is_ok()
        && !request.bucket.contains('.')
}

/// `dot` is where the bucket's name would end.
fn ambiguous(host: &str, dot: usize) -> S3Error {
    let (name, domain) = (&host[..dot], &host[dot + 1..]);
    Code::InvalidRequest.because(format!(
        "cannot tell whether the host name {host} means the bucket {name}: if so, start the node with \
         --s3-domains {domain}, and otherwise with --s3-domains {host}"
    ))
}

const SERVICE_LABELS: [&str; 3] = ["s3", "minio", "synod"];
const MAX_BUCKET_BYTES: usize = 63;
const MAX_CACHED_NAMES: usize = 1000;
const CACHE_TIME: Duration = Duration::from_secs(1);
