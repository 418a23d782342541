//! The header `x-amz-expiration`. It only informs, so a bucket's rules are cached for a second.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use synod_base::lock;
use synod_files::objects::property::LIFECYCLE;
use synod_files::objects::{Object, Objects};
use synod_s3::Lifecycle;
use tokio::time::timeout;

use crate::responses::set_header;

pub(crate) struct Expirations {
    /// With all permissions.
    objects: Objects,
    cache: Mutex<HashMap<String, Cached>>,
}

/// A bucket's rules, and when their read began.
type Cached = (Option<Arc<Lifecycle>>, Instant);

impl Expirations {
    pub fn new(objects: Objects) -> Self {
        Expirations { objects, cache: Mutex::default() }
    }

    pub async fn describe(&self, bucket: &str, object: &Object, headers: &mut HeaderMap) {
        let cached = lock(&self.cache).get(bucket).cloned();
        let rules = match cached.filter(|(_, read_at)| read_at.elapsed() < CACHE_TIME) {
            Some((rules, _)) => rules,
            None => Box::pin(self.read(bucket)).await,
        };
        if let Some(value) = rules.and_then(|rules| rules.header(object)) {
            set_header(headers, "x-amz-expiration", &value);
        }
    }

    pub fn forget(&self, bucket: &str) {
        lock(&self.cache).remove(bucket);
    }

    /// The request has succeeded by now, so a failure only leaves the header out.
    async fn read(&self, name: &str) -> Option<Arc<Lifecycle>> {
        let read_at = Instant::now();
        let bucket = timeout(CACHE_TIME, self.objects.bucket(name)).await.ok()?.ok()?;
        let xml = bucket.properties.get(LIFECYCLE);
        let rules = xml.and_then(|xml| Lifecycle::parse(xml.as_bytes()).ok()).map(Arc::new);
        let mut cache = lock(&self.cache);
        if cache.len() >= MAX_CACHED_BUCKETS {
            cache.clear();
        }
        cache.insert(name.into(), (rules.clone(), read_at));
        rules
    }
}

const CACHE_TIME: Duration = Duration::from_secs(1);
const MAX_CACHED_BUCKETS: usize = 256;
