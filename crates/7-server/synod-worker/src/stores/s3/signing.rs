//! Signs a request again after its URL was changed, with AWS Signature Version 4.
//!
//! The signed headers and the region are taken from the client's signature. The client itself cannot sign
//! URLs that contain `//` or `..` unchanged.

use std::collections::BTreeMap;

use hyper::header::{AUTHORIZATION, HeaderName, HeaderValue};
use object_store::aws::AwsCredential;
use object_store::client::HttpRequest;
use ring::{digest, hmac};
use synod_base::readable::hex;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
static DATE: HeaderName = HeaderName::from_static("x-amz-date");
static DIGEST: HeaderName = HeaderName::from_static("x-amz-content-sha256");
static TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// Why a request cannot be signed.
#[derive(Debug, thiserror::Error)]
#[error("these credentials are not supported: the object store uses another signing method")]
pub(super) struct Unsignable;

/// Gives a signed request the signature of its present address. One without signature needs none.
pub(super) fn sign_again(
    request: &mut HttpRequest,
    credential: &AwsCredential,
) -> Result<(), Unsignable> {
    let Some(signed) = request.headers().get(AUTHORIZATION).cloned() else { return Ok(()) };
    let signed = signed.to_str().map_err(|_| Unsignable)?;
    let part = |name: &str| signed.split_once(name)?.1.split(", ").next();
    let (scope, names) = part("Credential=").zip(part("SignedHeaders=")).ok_or(Unsignable)?;
    // An access key ID may contain slashes. It is followed by date, region, service and a fixed word.
    let ends = scope.rmatch_indices('/').nth(3).ok_or(Unsignable)?.0;
    let scope = &scope[ends + 1..];
    // The credentials may have been refreshed. S3 session tokens use another header and are not supported.
    match (&credential.token, request.headers().contains_key(&TOKEN)) {
        (Some(token), true) => {
            let token = HeaderValue::from_str(token).map_err(|_| Unsignable)?;
            request.headers_mut().insert(&TOKEN, token);
        }
        (None, false) if !names.contains("x-amz-s3session-token") => {}
        _ => return Err(Unsignable),
    }
    let (date, request_digest) = (text(request, &DATE), text(request, &DIGEST));
    let summary = [
        request.method().to_string(),
        request.uri().path().to_owned(),
        canonical_query(request.uri().query().unwrap_or_default()),
        names.split(';').map(|name| canonical_header(request, name)).collect(),
        names.to_owned(),
        request_digest,
    ];
    let summary = hex(digest::digest(&digest::SHA256, summary.join("\n").as_bytes()).as_ref());
    let to_sign = format!("{ALGORITHM}\n{date}\n{scope}\n{summary}");
    let secret = format!("AWS4{}", credential.secret_key).into_bytes();
    let key = scope.split('/').fold(secret, |key, part| sign(&key, part));
    let signature = hex(&sign(&key, &to_sign));
    let key_id = &credential.key_id;
    let signed = format!(
        "{ALGORITHM} Credential={key_id}/{scope}, SignedHeaders={names}, Signature={signature}"
    );
    let signed = HeaderValue::from_str(&signed).map_err(|_| Unsignable)?;
    request.headers_mut().insert(AUTHORIZATION, signed);
    Ok(())
}

fn sign(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

fn text(request: &HttpRequest, name: &HeaderName) -> String {
    let value = request.headers().get(name).map(HeaderValue::as_bytes);
    String::from_utf8_lossy(value.unwrap_or_default()).into_owned()
}

/// A header as it is signed: blanks count once.
fn canonical_header(request: &HttpRequest, name: &str) -> String {
    let value = match name {
        // It is sent with the request, and stands in no header yet.
        "host" => {
            let uri = request.uri();
            let host = uri.host().unwrap_or_default();
            let usual = if uri.scheme_str() == Some("http") { 80 } else { 443 };
            match uri.port_u16().filter(|&port| port != usual) {
                Some(port) => format!("{host}:{port}"),
                None => host.to_owned(),
            }
        }
        name => {
            let values = request.headers().get_all(name).iter();
            let values = values.map(|value| String::from_utf8_lossy(value.as_bytes()));
            let values = values.map(|value| value.split_whitespace().collect::<Vec<_>>().join(" "));
            values.collect::<Vec<_>>().join(",")
        }
    };
    format!("{name}:{value}\n")
}

/// A query as it is signed: in order, and escaped as addresses are, not as forms.
fn canonical_query(query: &str) -> String {
    let escaped = query.replace('+', "%20").replace('*', "%2A").replace("%7E", "~");
    let pairs = escaped.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let sorted: BTreeMap<_, _> = pairs.collect();
    let pairs = sorted.into_iter().map(|(name, value)| format!("{name}={value}"));
    pairs.collect::<Vec<_>>().join("&")
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use futures_util::StreamExt;
    use object_store::aws::AmazonS3Builder;
    use object_store::client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpResponse, HttpService,
    };
    use object_store::path::Path;
    use object_store::{ClientOptions, GetOptions, GetRange, ObjectStore, PutOptions};
    use tonic::async_trait;

    use super::*;

    /// Takes requests down and answers none.
    #[derive(Clone, Default, Debug)]
    struct Recorder(Arc<Mutex<Vec<HttpRequest>>>);

    impl HttpConnector for Recorder {
        fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
            Ok(HttpClient::new(self.clone()))
        }
    }

    #[async_trait]
    impl HttpService for Recorder {
        async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
            self.0.lock().unwrap().push(request);
            Err(HttpError::new(HttpErrorKind::Unknown, Unsignable))
        }
    }

    /// What the client asks and how it signs that, for somebody with this token.
    fn signed(endpoint: &str, token: Option<&str>) -> Vec<HttpRequest> {
        let recorder = Recorder::default();
        let mut client = AmazonS3Builder::new()
            .with_endpoint(endpoint)
            .with_allow_http(true)
            .with_region("eu-west-1")
            .with_bucket_name("bucket")
            .with_access_key_id("some/body")
            .with_secret_access_key("something")
            .with_http_connector(recorder.clone());
        if let Some(token) = token {
            client = client.with_token(token);
        }
        let client = client.build().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let path = Path::parse("in/a b+c~*'(\u{e4})").unwrap();
        let get = GetOptions {
            range: Some(GetRange::Bounded(1..5)),
            if_match: Some("\"a  b\"".to_owned()),
            ..GetOptions::default()
        };
        runtime.block_on(async {
            client.get_opts(&path, get).await.unwrap_err();
            client.put_opts(&path, "text".into(), PutOptions::default()).await.unwrap_err();
            client.list(Some(&path)).next().await.unwrap().unwrap_err();
        });
        std::mem::take(&mut *recorder.0.lock().unwrap())
    }

    #[test]
    fn a_request_that_was_not_changed_gets_the_signature_of_the_client() {
        for endpoint in ["http://127.0.0.1:9000", "http://127.0.0.1:80", "https://127.0.0.1"] {
            for token in [None, Some("token")] {
                let requests = signed(endpoint, token);
                assert_eq!(requests.len(), 3);
                for mut request in requests {
                    let signature = request.headers()[AUTHORIZATION].clone();
                    // Only what it says of itself is read.
                    let authorization =
                        signature.to_str().unwrap().split_once("Signature=").unwrap().0;
                    let authorization =
                        HeaderValue::from_str(&format!("{authorization}Signature=none")).unwrap();
                    request.headers_mut().insert(AUTHORIZATION, authorization);
                    let credential = AwsCredential {
                        key_id: "some/body".to_owned(),
                        secret_key: "something".to_owned(),
                        token: token.map(str::to_owned),
                    };
                    sign_again(&mut request, &credential).unwrap();
                    assert_eq!(request.headers()[AUTHORIZATION], signature);
                }
            }
        }
    }
}
