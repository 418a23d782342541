//! [`Form`]: the fields before a form's file, which take the place of an upload's headers.

use std::collections::BTreeMap;

use hyper::Method;
use hyper::header::{HeaderName, HeaderValue};
use synod_request::objects::property::{ACL, TAGS};

use crate::encoding::{encode_component, quoted};
use crate::request::MAX_KEY_BYTES;
use crate::{Code, Operation, Request, Result, Tags, metadata, normalize_key};

/// The fields, by their names in lower case.
#[derive(Debug, PartialEq, Eq)]
pub struct Form(pub(super) BTreeMap<String, String>);

impl Form {
    pub(super) fn new(mut fields: BTreeMap<String, String>, filename: &str) -> Result<Self> {
        let filename = filename.rsplit(['/', '\\']).next().unwrap_or_default();
        let count: usize = fields.values().map(|value| value.matches(FILENAME).count()).sum();
        if count * filename.len() > MAX_INSERTED_BYTES {
            return Err(Code::InvalidArgument.because("the file's name is too long"));
        }
        fields.values_mut().for_each(|value| *value = value.replace(FILENAME, filename));
        match fields.get("key").map_or(0, |key| key.trim_start_matches('/').len()) {
            0 => Err(Code::InvalidArgument.because("the form needs a key before its file")),
            1..=MAX_KEY_BYTES => Ok(Form(fields)),
            _ => {
                Err(Code::KeyTooLongError
                    .because(format!("a key has at most {MAX_KEY_BYTES} bytes")))
            }
        }
    }

    /// Takes the name in lower case.
    pub fn field(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Turns the request into the equivalent PutObject. Its own headers are dropped: no policy covers them.
    pub fn apply_to(&self, request: &mut Request) -> Result<()> {
        request.method = Method::PUT;
        request.key = normalize_key(self.field("key").unwrap_or_default());
        request.query.clear();
        request.headers.clear();
        for (name, value) in &self.0 {
            let (name, value) = match name.as_str() {
                "acl" => (ACL, value.clone()),
                "tagging" if !value.is_empty() => {
                    let tags = Tags::parse(value.as_bytes(), Tags::MAX_OF_OBJECT)?;
                    (TAGS, tags.stored().unwrap_or_default())
                }
                name if is_header(name) => (name, value.clone()),
                _ => continue,
            };
            let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok());
            let invalid = || Code::InvalidArgument.because(format!("{name} is not a valid header"));
            let (name, value) = header.ok_or_else(invalid)?;
            request.headers.insert(name, value);
        }
        match Operation::of(request)? {
            Operation::PutObject => Ok(()),
            _ => Err(Code::InvalidArgument.because("a form cannot copy an object")),
        }
    }

    /// Where the browser goes after the upload. As in S3, an invalid URL is ignored.
    pub fn redirect(&self, request: &Request, etag: &str) -> Option<String> {
        let url = self.field("success_action_redirect").or(self.field("redirect"))?;
        let is_valid = matches!(url.split_once("://"), Some(("http" | "https", _)))
            && !url.contains(char::is_control);
        let (url, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
        let separator = if url.contains('?') { '&' } else { '?' };
        let [bucket, key, etag] =
            [request.bucket.as_str(), request.key.as_str(), quoted(etag).as_str()]
                .map(encode_component);
        is_valid.then(|| format!("{url}{separator}bucket={bucket}&key={key}&etag={etag}{fragment}"))
    }
}

fn is_header(name: &str) -> bool {
    name.starts_with("x-amz-")
        || name.starts_with("x-minio-")
        || matches!(name, "content-md5" | "if-match" | "if-none-match")
        || metadata::is_metadata(name)
}

const FILENAME: &str = "${filename}";
const MAX_INSERTED_BYTES: usize = 16 * 1024;
