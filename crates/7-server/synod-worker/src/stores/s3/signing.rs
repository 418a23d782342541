//! Signs a request again after its URL was changed, with AWS Signature Version 4.
//!
//! The signed headers and the region are taken from the client's signature. The client itself cannot sign
//! URLs that contain `//` or `..` unchanged.

use hyper::Uri;
use hyper::header::{AUTHORIZATION, HOST, HeaderName, HeaderValue, InvalidHeaderValue};
use object_store::aws::AwsCredential;
use object_store::client::HttpRequest;
use synod_s3::{RequestSigner, S3Error};

static TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// Why a request cannot be signed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unsignable {
    #[error("these credentials are not supported: the object store uses another signing method")]
    OtherMethod,
    #[error("cannot sign the request: {0}")]
    Header(#[from] InvalidHeaderValue),
    #[error("cannot sign the request: {0}")]
    Request(#[from] S3Error),
}

/// Gives a signed request the signature of its present address. One without signature needs none.
pub(super) fn sign_again(
    request: &mut HttpRequest,
    credential: &AwsCredential,
) -> Result<(), Unsignable> {
    let Some(signed) = request.headers().get(AUTHORIZATION).cloned() else { return Ok(()) };
    let signed = signed.to_str().map_err(|_| Unsignable::OtherMethod)?;
    let part = |name: &str| signed.split_once(name)?.1.split(", ").next();
    let (scope, names) =
        part("Credential=").zip(part("SignedHeaders=")).ok_or(Unsignable::OtherMethod)?;
    // An access key ID may contain slashes. It is followed by date, region, service and a fixed word.
    let ends = scope.rmatch_indices('/').nth(3).ok_or(Unsignable::OtherMethod)?.0;
    let scope = &scope[ends + 1..];
    // The credentials may have been refreshed. S3 session tokens use another header and are not supported.
    match (&credential.token, request.headers().contains_key(&TOKEN)) {
        (Some(token), true) => {
            let token = HeaderValue::from_str(token)?;
            request.headers_mut().insert(&TOKEN, token);
        }
        (None, false) if !names.contains("x-amz-s3session-token") => {}
        _ => return Err(Unsignable::OtherMethod),
    }
    // The transport adds `Host` only when it sends the request.
    let mut headers = request.headers().clone();
    headers.insert(HOST, HeaderValue::from_str(&host(request.uri()))?);
    let signer = RequestSigner {
        access_key: &credential.key_id,
        secret: &credential.secret_key,
        scope,
        signed_headers: names,
    };
    let authorization = signer.authorization(request.method(), request.uri(), &headers)?;
    request.headers_mut().insert(AUTHORIZATION, HeaderValue::from_str(&authorization)?);
    Ok(())
}

/// The value of the `Host` header, which leaves out the scheme's default port.
fn host(uri: &Uri) -> String {
    let name = uri.host().unwrap_or_default();
    let default_port = if uri.scheme_str() == Some("http") { 80 } else { 443 };
    match uri.port_u16().filter(|&port| port != default_port) {
        Some(port) => format!("{name}:{port}"),
        None => name.to_owned(),
    }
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
            Err(HttpError::new(HttpErrorKind::Unknown, Unsignable::OtherMethod))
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
