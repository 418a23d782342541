//! Refuses a request whose unknown host name starts with the name of a bucket.
//!
//! Its client probably means that bucket, so reading the bucket from the path would reach other objects.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use synod_base::lock;
use synod_files::FileError;
use synod_files::objects::Objects;
use synod_s3::{Code, Request, Result};

use crate::responses::failed;

/// The names that were recently found not to be buckets.
#[derive(Default)]
pub(crate) struct UnknownHosts(Mutex<HashMap<String, Instant>>);

impl UnknownHosts {
    pub async fn check(&self, objects: &Objects, request: &Request) -> Result<()> {
        let Some(host) = &request.unknown_host else { return Ok(()) };
        for (dot, _) in host.match_indices('.') {
            let (name, domain) = (&host[..dot], &host[dot + 1..]);
            if dot <= MAX_BUCKET_BYTES
                && name != request.bucket
                && self.exists(objects, name).await?
            {
                return Err(Code::InvalidRequest.because(format!(
                    "cannot tell whether the host name {host} means the bucket {name}: if so, start \
                     the node with --s3-domains {domain}, and otherwise with --s3-domains {host}"
                )));
            }
        }
        Ok(())
    }

    async fn exists(&self, objects: &Objects, name: &str) -> Result<bool> {
        if lock(&self.0).get(name).is_some_and(|read_at| read_at.elapsed() < CACHE_TIME) {
            return Ok(false);
        }
        match objects.bucket(name).await {
            Err(FileError::NoBucket(_) | FileError::Invalid(_)) => {}
            found => return found.map(|_| true).map_err(failed),
        }
        let mut absent = lock(&self.0);
        if absent.len() >= MAX_CACHED_NAMES {
            absent.clear();
        }
        absent.insert(name.to_owned(), Instant::now());
        Ok(false)
    }
}

const MAX_BUCKET_BYTES: usize = 63;
const MAX_CACHED_NAMES: usize = 1000;
const CACHE_TIME: Duration = Duration::from_secs(1);
