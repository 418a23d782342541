//! The checksums of a request body: `Content-MD5` (RFC 1864), `Digest` (RFC 3230), and `Content-Digest` and
//! `Repr-Digest` (RFC 9530). No route takes a partial body, so all cover the same bytes.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use axum::http::HeaderMap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use md5::{Digest as _, Md5};
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA512};

/// A body that fails instead of ending if a checksum differs. It buffers nothing.
pub(super) struct VerifiedBody {
    body: Body,
    /// Empty once they are compared.
    digests: Vec<Digest>,
    /// The header whose checksum differs.
    mismatch: Arc<OnceLock<&'static str>>,
}

/// One stated checksum.
pub(super) struct Digest {
    header: &'static str,
    stated: Vec<u8>,
    hasher: Hasher,
}

enum Hasher {
    Md5(Md5),
    Sha(Box<digest::Context>),
}

impl VerifiedBody {
    pub fn new(body: Body, digests: Vec<Digest>, mismatch: Arc<OnceLock<&'static str>>) -> Self {
        VerifiedBody { body, digests, mismatch }
    }
}

impl HttpBody for VerifiedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose()?;
        if let Some(bytes) = frame.as_ref().and_then(Frame::data_ref) {
            self.digests.iter_mut().for_each(|digest| digest.hasher.update(bytes));
            return Poll::Ready(frame.map(Ok));
        }
        for Digest { header, stated, hasher } in std::mem::take(&mut self.digests) {
            if hasher.finish() != stated {
                self.mismatch.get_or_init(|| header);
                return Poll::Ready(Some(Err(axum::Error::new("checksum mismatch"))));
            }
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.digests.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Fails if a header has no checksum that can be verified.
pub(super) fn stated_digests(headers: &HeaderMap) -> Result<Vec<Digest>, String> {
    let items = |name: &'static str| {
        let lines = headers.get_all(name).into_iter().map(|line| line.to_str().unwrap_or_default());
        lines.flat_map(|line| line.split(',')).map(str::trim)
    };
    let mut digests = Vec::new();
    for header in HEADERS {
        if items("trailer").any(|name| name.eq_ignore_ascii_case(header)) {
            return Err(format!("send {header} as a header, not as a trailer"));
        }
        let count_before = digests.len();
        for item in items(header) {
            let (algorithm, value) = match header {
                "content-md5" => ("md5", item),
                _ => item.split_once('=').unwrap_or((item, "")),
            };
            let Some(hasher) = Hasher::named(algorithm) else { continue };
            let stated = STANDARD_NO_PAD.decode(value.trim_matches([':', '=']));
            let stated = stated.map_err(|_| format!("a checksum in {header} is not Base64"))?;
            if digests.len() == MAX_DIGESTS {
                return Err(format!("the request exceeds the limit of {MAX_DIGESTS} checksums"));
            }
            digests.push(Digest { header, stated, hasher });
        }
        if digests.len() == count_before && headers.contains_key(header) {
            return Err(format!("the header {header} must include sha-256, sha-512, sha or md5"));
        }
    }
    Ok(digests)
}

impl Hasher {
    fn named(name: &str) -> Option<Self> {
        let algorithm = match name.to_ascii_lowercase().as_str() {
            "md5" => return Some(Hasher::Md5(Md5::new())),
            "sha" => &SHA1_FOR_LEGACY_USE_ONLY,
            "sha-256" => &SHA256,
            "sha-512" => &SHA512,
            _ => return None,
        };
        Some(Hasher::Sha(Box::new(digest::Context::new(algorithm))))
    }

    fn update(&mut self, bytes: &[u8]) {
        match self {
            Hasher::Md5(md5) => md5.update(bytes),
            Hasher::Sha(sha) => sha.update(bytes),
        }
    }

    fn finish(self) -> Vec<u8> {
        match self {
            Hasher::Md5(md5) => md5.finalize().to_vec(),
            Hasher::Sha(sha) => sha.finish().as_ref().to_vec(),
        }
    }
}

const HEADERS: [&str; 4] = ["content-md5", "digest", "content-digest", "repr-digest"];
/// Each takes a pass over the body.
const MAX_DIGESTS: usize = 8;
