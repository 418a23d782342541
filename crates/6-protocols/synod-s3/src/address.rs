//! Decides whether a request's bucket is in its host name or in its path.
//!
//! Nothing in a request tells the two apart. An unknown host name is taken to have no bucket, and the server
//! checks that against the buckets that exist.

use hyper::Uri;

use crate::{Code, Result};

/// The host names of a port.
#[derive(Debug)]
pub struct Hosts {
    /// A name below one of these starts with a bucket.
    domains: Vec<String>,
    advertised: Vec<String>,
}

/// What a host name says about the bucket.
pub(crate) enum Host {
    WithoutBucket,
    WithBucket(String),
    Unknown(String),
}

impl Hosts {
    /// Both lists may have names, addresses with ports, or URLs.
    pub fn new(domains: &[String], advertised: &[String]) -> Self {
        Hosts {
            domains: domains.iter().filter_map(|name| host_of(name)).collect(),
            advertised: advertised.iter().filter_map(|url| host_of(url)).collect(),
        }
    }

    pub(crate) fn classify(&self, authority: &str) -> Result<Host> {
        let invalid = || Code::InvalidRequest.because("the Host header is missing or invalid");
        let host = host_of(authority).ok_or_else(invalid)?;
        let is_known = self.domains.contains(&host) || self.advertised.contains(&host);
        if is_known || !host.contains('.') || host.starts_with('[') || is_ipv4(&host) {
            return Ok(Host::WithoutBucket);
        }
        let buckets =
            self.domains.iter().filter_map(|own| host.strip_suffix(own)?.strip_suffix('.'));
        let bucket = buckets.min_by_key(|bucket| bucket.len()).map(str::to_owned);
        Ok(match bucket {
            Some(bucket) if !bucket.is_empty() => Host::WithBucket(bucket),
            // Kubernetes names a service SERVICE.NAMESPACE.svc.
            _ if host.split('.').nth(2) == Some("svc") => Host::WithoutBucket,
            _ => Host::Unknown(host),
        })
    }
}

/// The rules for a new bucket. An existing top-level directory is a bucket whatever its name.
pub fn check_bucket_name(name: &str) -> Result<()> {
    let is_label = |label: &str| {
        label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
            && !(label.is_empty() || label.starts_with('-') || label.ends_with('-'))
    };
    if (3..=63).contains(&name.len()) && name.split('.').all(is_label) && !is_ipv4(name) {
        return Ok(());
    }
    Err(Code::InvalidBucketName
        .because("a bucket's name must be a lowercase host name of 3 to 63 characters"))
}

fn host_of(url: &str) -> Option<String> {
    Some(url.parse::<Uri>().ok()?.host()?.trim_end_matches('.').to_ascii_lowercase())
}

fn is_ipv4(host: &str) -> bool {
    host.split('.').count() == 4 && host.split('.').all(|number| number.parse::<u8>().is_ok())
}
