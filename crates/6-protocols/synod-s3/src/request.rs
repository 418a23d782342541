//! The head of a request, with its address decoded. The segments `.` and `..` are never resolved.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, HOST, HeaderName, HeaderValue};
use hyper::{HeaderMap, Method, Uri};

use crate::address::Host;
use crate::encoding::decode;
use crate::verifier::PAYLOAD_HASH;
use crate::{Code, Hosts, Result};

/// Everything but the body.
#[derive(Debug)]
pub struct Request {
    pub method: Method,
    /// Empty for the list of buckets.
    pub bucket: String,
    /// Empty for a bucket.
    pub key: String,
    /// A host name that was taken to have no bucket, but might start with one.
    pub unknown_host: Option<String>,
    pub(crate) uri: Uri,
    pub(crate) is_virtual_host: bool,
    /// The first value of each parameter.
    pub(crate) query: BTreeMap<String, String>,
    /// The further values, which only a signature covers.
    pub(crate) repeated: Vec<(String, String)>,
    /// With the parameters `x-amz-*`, which stand for headers in a presigned URL.
    pub(crate) headers: HeaderMap,
}

impl Request {
    /// Fails if the address is not UTF-8, or has an invalid host name.
    pub fn new(method: Method, uri: Uri, mut headers: HeaderMap, hosts: &Hosts) -> Result<Self> {
        if let Some(Ok(host)) = uri.authority().map(|own| HeaderValue::from_str(own.as_str())) {
            headers.insert(HOST, host);
        }
        let host = headers.get(HOST).and_then(|host| host.to_str().ok());
        let (in_host, unknown_host) = match hosts.classify(host.unwrap_or_default())? {
            Host::WithoutBucket => (None, None),
            Host::WithBucket(bucket) => (Some(bucket), None),
            Host::Unknown(host) => (None, Some(host)),
        };
        let (mut query, mut repeated) = (BTreeMap::new(), Vec::new());
        for (name, value) in parse_query(uri.query().unwrap_or_default())? {
            match query.entry(name) {
                Entry::Vacant(first) => _ = first.insert(value),
                Entry::Occupied(first) => repeated.push((first.key().clone(), value)),
            }
        }
        for (name, value) in &query {
            let lower = name.to_ascii_lowercase();
            if lower.starts_with("x-amz-") && (&*lower, &**value) != CHECKSUM_OF_NO_BODY {
                let header =
                    HeaderName::try_from(lower).ok().zip(HeaderValue::try_from(value).ok());
                let (name, value) = header.ok_or_else(|| {
                    Code::InvalidArgument.because(format!("{name} is not a valid header"))
                })?;
                headers.insert(name, value);
            }
        }
        // Older versions of curl omit the hash. As in MinIO, the body must then be empty.
        if headers.get(AUTHORIZATION).is_some_and(|value| value.as_bytes().starts_with(b"AWS4-"))
            && headers.get(CONTENT_LENGTH).is_none_or(|length| length == "0")
            && !headers.contains_key(PAYLOAD_HASH)
        {
            headers.insert(PAYLOAD_HASH, HeaderValue::from_static(HASH_OF_NO_BODY));
        }
        let is_virtual_host = in_host.is_some();
        let (bucket, key) = bucket_and_key(in_host, &uri)?;
        Ok(Request {
            method,
            bucket,
            key,
            unknown_host,
            uri,
            is_virtual_host,
            query,
            repeated,
            headers,
        })
    }

    /// Takes the bucket from an unknown host name after all, so that the whole path is the key.
    pub fn use_bucket_of_host(&mut self, bucket: String) -> Result<()> {
        (self.bucket, self.key) = bucket_and_key(Some(bucket), &self.uri)?;
        (self.unknown_host, self.is_virtual_host) = (None, true);
        Ok(())
    }

    pub(crate) fn check_address(&self) -> Result<()> {
        if self.bucket.is_empty() && !self.key.is_empty() {
            Err(Code::InvalidBucketName.because("the bucket's name is empty"))
        } else if self.key.len() > MAX_KEY_BYTES {
            Err(Code::KeyTooLongError.because(format!("a key has at most {MAX_KEY_BYTES} bytes")))
        } else {
            Ok(())
        }
    }

    /// `bucket/key`, which is the path of the file.
    pub fn path(&self) -> String {
        format!("{}/{}", self.bucket, self.key)
    }

    /// The URL without its query, as a client behind a proxy sees it.
    pub fn url(&self, scheme: &str) -> String {
        let forwarded = self.header("x-forwarded-proto").filter(|own| *own == "https");
        let (scheme, host) = (forwarded.unwrap_or(scheme), self.header("host").unwrap_or_default());
        format!("{scheme}://{host}{}", self.uri.path())
    }

    /// A value that is not UTF-8 reads as one that matches nothing, so a condition is never dropped.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| str::from_utf8(value.as_bytes()).unwrap_or("\u{fffd}"))
    }

    /// All values of a header, separated by commas.
    pub(crate) fn joined_header(&self, name: &str) -> Vec<u8> {
        joined_values(&self.headers, name)
    }

    /// A parameter of the query, decoded.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    /// A parameter that must be a number, unless it is absent or empty.
    pub fn number(&self, name: &str) -> Result<Option<u32>> {
        let number =
            self.parameter(name).filter(|text| !text.is_empty()).map(str::parse).transpose();
        number.map_err(|_| Code::InvalidArgument.because(format!("{name} is not a valid number")))
    }

    /// The path that a copy reads.
    pub fn copy_source(&self) -> Result<String> {
        Self::parse_copy_source(self.header("x-amz-copy-source").unwrap_or_default())
    }

    /// The path that a copy reads if each `+` in its key is a space. `None` if it has none.
    pub fn copy_source_with_spaces(&self) -> Option<String> {
        let source = self.header("x-amz-copy-source").filter(|source| source.contains('+'))?;
        let path = Self::parse_copy_source(&source.replace('+', " ")).ok()?;
        let is_same_bucket = path.split('/').next() == self.copy_source().ok()?.split('/').next();
        is_same_bucket.then_some(path)
    }

    fn parse_copy_source(source: &str) -> Result<String> {
        let (path, version) = source.split_once("?versionId=").unwrap_or((source, "null"));
        check_version(Some(version))?;
        let path = decode(path)?;
        let path = path.strip_prefix('/').unwrap_or(&path);
        match path.split_once('/') {
            Some((bucket, key)) if !bucket.is_empty() && !key.is_empty() => {
                Ok(format!("{bucket}/{}", normalize_key(key)))
            }
            _ => Err(Code::InvalidArgument.because("x-amz-copy-source must be BUCKET/KEY")),
        }
    }
}

/// All values of a header, separated by commas.
pub(crate) fn joined_values(headers: &HeaderMap, name: &str) -> Vec<u8> {
    let values = headers.get_all(name).iter().map(|value| value.as_bytes().trim_ascii());
    Vec::from_iter(values).join(&b',')
}

/// As in MinIO, a key that starts with a slash loses it, and all repeated ones. Objects that were copied from
/// MinIO lack them, while their applications still send them. A key of only slashes never names the bucket.
pub fn normalize_key(key: &str) -> String {
    match key.starts_with('/') && key.bytes().any(|byte| byte != b'/') {
        true => key.split_inclusive('/').filter(|name| *name != "/").collect(),
        false => key.to_owned(),
    }
}

/// Without versioning, the only version of an object is `null`.
pub fn check_version(version: Option<&str>) -> Result<()> {
    match version {
        None | Some("" | "null") => Ok(()),
        Some(_) => Err(Code::InvalidArgument.because("objects have no versions")),
    }
}

fn bucket_and_key(in_host: Option<String>, uri: &Uri) -> Result<(String, String)> {
    let path = decode(uri.path().strip_prefix('/').unwrap_or(uri.path()))?;
    Ok(match (in_host, path.split_once('/')) {
        (Some(bucket), _) => (bucket, normalize_key(&path)),
        (None, Some((bucket, key))) => (bucket.into(), normalize_key(key)),
        (None, None) => (path, String::new()),
    })
}

pub(crate) fn parse_query(query: &str) -> Result<Vec<(String, String)>> {
    let mut parameters = Vec::new();
    for pair in query.replace('+', " ").split('&').filter(|pair| !pair.is_empty()) {
        if parameters.len() == MAX_PARAMETERS {
            return Err(Code::InvalidArgument
                .because(format!("a query has at most {MAX_PARAMETERS} parameters")));
        }
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        parameters.push((decode(name)?, decode(value)?));
    }
    Ok(parameters)
}

const HASH_OF_NO_BODY: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
pub(crate) const MAX_KEY_BYTES: usize = 1024;
const MAX_PARAMETERS: usize = 200;
/// Amazon's SDK for JavaScript puts this into every presigned upload, before the body is known.
const CHECKSUM_OF_NO_BODY: (&str, &str) = ("x-amz-checksum-crc32", "AAAAAA==");
