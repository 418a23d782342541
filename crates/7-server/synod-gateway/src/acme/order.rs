//! One order at the CA. `instant-acme` speaks the protocol, over Synod's HTTP client.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::header::HOST;
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, Error, Identifier,
    NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ECDSA_P256_SHA256};
use serde_json::json;
use synod_base::LeaseId;
use synod_client::{Access, ClientError, Kv, OwnershipError, Session};
use synod_net::http_client::HttpClient;
use synod_request::kv::PutRequest;
use tokio::time::timeout;

use super::Acme;
use super::records::CHALLENGES;
use crate::key_service::KeyError;

#[derive(Debug, thiserror::Error)]
pub(super) enum OrderError {
    #[error(transparent)]
    Ca(#[from] Error),
    #[error("the CA offers no HTTP-01 challenge")]
    NoChallenge,
    #[error("the CA has rejected the order without a reason")]
    Rejected,
    #[error("the CA has sent an unusable certificate")]
    UnusableCertificate,
    #[error("cannot make the certificate request: {0}")]
    Request(#[from] rcgen::Error),
    #[error(transparent)]
    Store(#[from] ClientError),
    #[error(transparent)]
    Lock(#[from] OwnershipError),
    #[error(transparent)]
    Keys(#[from] KeyError),
}

struct Transport(Access);

impl Acme {
    /// Returns the chain and its new key, as PEM.
    pub(super) async fn order(&self, domain: &str) -> Result<String, OrderError> {
        let mut order = self.new_order(&NewOrder::new(&[Identifier::Dns(domain.into())])).await?;
        // A full store grants only short leases, so this one is kept alive until the order ends.
        let session = Session::open_for_control(&self.options.kv, CHALLENGE_SECONDS).await?;
        self.offer_challenges(&mut order, session.lease()).await?;
        if order.poll_ready(&POLLING).await? != OrderStatus::Ready {
            let mut authorizations = order.authorizations();
            while let Some(mut authorization) = authorizations.next().await.transpose()? {
                let challenges = &authorization.refresh().await?.challenges;
                if let Some(problem) = challenges.iter().find_map(|one| one.error.clone()) {
                    return Err(Error::Api(problem).into());
                }
            }
            return Err(OrderError::Rejected);
        }
        // The library's own choice, P-384, would make every handshake slower.
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut request = CertificateParams::new([domain.to_owned()])?;
        request.distinguished_name = DistinguishedName::new();
        order.finalize_csr(request.serialize_request(&key)?.der()).await?;
        let key = key.serialize_pem();
        Ok(format!("{}\n{key}", order.poll_certificate(&POLLING).await?))
    }

    /// Creates the account if there is none, or the CA no longer knows it.
    async fn new_order(&self, order: &NewOrder<'_>) -> Result<Order, OrderError> {
        let access = Access { tls: Some(self.options.tls.clone()), credentials: None };
        let builder = || Account::builder_with_http(Box::new(Transport(access.clone())));
        let name = self.name_of("@account");
        let stored = self.secret(&name, None).await?;
        if let Some(credentials) = stored.and_then(|text| serde_json::from_str(&text).ok()) {
            match builder().from_credentials(credentials).await?.new_order(order).await {
                Err(Error::Api(problem)) if problem.r#type.as_deref() == Some(UNKNOWN_ACCOUNT) => {}
                created => return Ok(created?),
            }
        }
        let contact = self.options.email.as_ref().map(|email| format!("mailto:{email}"));
        let contact = contact.as_deref();
        let new = NewAccount {
            contact: contact.as_slice(),
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let (account, credentials) =
            builder().create(&new, self.options.directory.clone(), None).await?;
        self.secret(&name, Some(json!(credentials).to_string())).await?;
        Ok(account.new_order(order).await?)
    }

    async fn offer_challenges(&self, order: &mut Order, lease: LeaseId) -> Result<(), OrderError> {
        let (kv, mut authorizations) = (&self.options.kv, order.authorizations());
        while let Some(mut authorization) = authorizations.next().await.transpose()? {
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            let mut challenge =
                authorization.challenge(ChallengeType::Http01).ok_or(OrderError::NoChallenge)?;
            let key = format!("{CHALLENGES}{}", challenge.token).into();
            let value = challenge.key_authorization().as_str().to_owned().into();
            kv.put(PutRequest { key, value, lease, ..PutRequest::default() }).await?;
            challenge.set_ready().await?;
        }
        Ok(())
    }
}

impl instant_acme::HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        Box::pin(send(self.0.clone(), request))
    }
}

async fn send(
    access: Access,
    request: Request<BodyWrapper<Bytes>>,
) -> Result<BytesResponse, Error> {
    let (mut head, body) = request.into_parts();
    let (Ok(body), url) = (body.collect().await, std::mem::take(&mut head.uri));
    let failed = |why: &dyn std::fmt::Display| Error::Other(format!("{url}: {why}").into());
    let (Some("https"), Some(server), Some(target)) =
        (url.scheme_str(), url.authority(), url.path_and_query())
    else {
        return Err(failed(&"ACME requires https://"));
    };
    head.uri = target.clone().into();
    head.headers.insert(HOST, server.as_str().parse().map_err(|error| failed(&error))?);
    let endpoint = format!("https://{}:{}", server.host(), server.port_u16().unwrap_or(443));
    let (client, request) = (HttpClient::new(&access), Request::from_parts(head, body.to_bytes()));
    let response =
        timeout(REQUEST_TIMEOUT, client.fetch(&endpoint, request, MAX_RESPONSE_BYTES)).await;
    let response = response.map_err(|_| failed(&"timed out"))?.map_err(|error| failed(&error))?;
    Ok(response.map(Full::new).into())
}

const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(120));
const CHALLENGE_SECONDS: i64 = 60;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 128 * 1024;
const UNKNOWN_ACCOUNT: &str = "urn:ietf:params:acme:error:accountDoesNotExist";
