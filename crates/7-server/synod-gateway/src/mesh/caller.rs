//! The verified caller of an inbound connection.
//!
//! Every request is checked against the rules. A connection is cut, with its streams and tunnels, when
//! its caller is denied, its certificate expires or its root is revoked. To spare ordinary requests that, the
//! caller is asked to reconnect halfway to the expiry.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};
use rustls::pki_types::CertificateDer;
use synod_client::system_time;
use synod_net::expiry::validity;
use synod_net::tls::Stream;
use synod_routing::mesh::names;
use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;

use super::credentials::spiffe_id;
use super::{Credentials, Member};
use crate::proxy::Rejection;
use crate::upstream::keep_alive;

/// Times are Unix time.
pub(crate) struct Caller {
    pub service: String,
    header: HeaderValue,
    chain: Vec<CertificateDer<'static>>,
    verified_with: Arc<Credentials>,
    expires_at: Duration,
    reconnect_at: Duration,
    /// Until then, a denied caller keeps its connection, so that it can be told why.
    was_admitted: AtomicBool,
    member: Arc<Member>,
}

impl Caller {
    /// Runs the handshake.
    pub async fn accept(member: &Arc<Member>, socket: TcpStream) -> io::Result<(Caller, Stream)> {
        // A caller that has vanished must not hold a connection to the service for a day.
        keep_alive(&socket)?;
        let own = member.credentials();
        let stream = TlsAcceptor::from(own.server.clone()).accept(socket).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let caller = Caller::new(member, own, chain);
        let caller = caller.ok_or_else(|| io::Error::other("the certificate names no service"))?;
        Ok((caller, Stream::Tls(Box::new(stream.into()))))
    }

    fn new(
        member: &Arc<Member>,
        own: Arc<Credentials>,
        chain: Vec<CertificateDer<'static>>,
    ) -> Option<Caller> {
        let service = names::service_of(&own.issued.trust_domain, &spiffe_id(chain.first()?)?)?;
        let expires_at = validity(chain.first()?)?.end;
        Some(Caller {
            header: service.parse().ok()?,
            service,
            chain,
            expires_at,
            reconnect_at: (system_time() + expires_at.min(own.expires_at)) / 2,
            verified_with: own,
            was_admitted: AtomicBool::new(false),
            member: member.clone(),
        })
    }

    /// Must run on the connection's thread, like `revoked`, so that no denial falls between its two steps.
    pub fn admit(&self) -> Result<(), Rejection> {
        if !self.is_allowed() || self.expires_at <= system_time() {
            return Err(Rejection::CallerDenied);
        }
        self.was_admitted.store(true, Relaxed);
        Ok(())
    }

    /// Whatever the caller has sent under this name is already removed, as a hop-by-hop header.
    pub fn add_header(&self, request: &mut HeaderMap) {
        request.insert(CALLER, self.header.clone());
    }

    pub fn should_reconnect(&self) -> bool {
        self.reconnect_at <= system_time()
    }

    /// Completes when the connection must be cut.
    pub async fn revoked(&self) {
        let (mut policy, mut renewals) = (self.member.policy.subscribe(), self.member.renewals());
        let denied = async {
            while self.is_allowed() || !self.was_admitted.load(Relaxed) {
                policy.changed().await.expect("the member has the sender");
            }
        };
        let is_distrusted = |own: &Arc<Credentials>| {
            own.issued.roots != self.verified_with.issued.roots && !own.trusts(&self.chain)
        };
        tokio::select! {
            () = denied => {}
            _ = renewals.wait_for(is_distrusted) => {}
            () = sleep(self.expires_at.saturating_sub(system_time())) => {}
        }
    }

    fn is_allowed(&self) -> bool {
        self.member.policy.borrow().rules.allow(&self.service, &self.member.options.service)
    }
}

const CALLER: HeaderName = HeaderName::from_static("synod-caller");
/// Tells the calling proxy that the service has not received the request, so that it can try another
/// instance even with a POST. It is removed from the responses of services.
pub(crate) const UNSENT: HeaderName = HeaderName::from_static("synod-unsent");
/// Tells the calling proxy or gateway not to repeat a failed request.
pub(crate) const NO_RETRY: HeaderName = HeaderName::from_static("synod-no-retry");
