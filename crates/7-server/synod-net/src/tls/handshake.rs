//! Runs the server side of TLS handshakes without blocking the node's loop.
//!
//! An RSA signature takes about a millisecond, and after a failure all clients reconnect at once. So the
//! calling thread only does the socket IO. A blocking thread processes the messages, one client at a
//! time, which limits a reconnect storm to one core. It also checks the certificate files for changes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::{HandshakeKind, ServerConnection};
use synod_api::etcd::common_name::CommonName;
use synod_client::tls::{reason, reason_of_io};
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::files::Reloadable;
use super::names::common_name;
use super::serving::{ByName, NamedCertificates, ServerTls};
use super::stream::Stream;
use super::{IdentityFiles, TlsError, TlsOptions, TlsRules};

/// Accepts TLS connections for one port. Cheap to clone.
#[derive(Clone)]
pub struct Acceptor {
    serving: Arc<Reloadable<ServerTls>>,
    named: Option<Arc<dyn NamedCertificates>>,
    /// Admits one handshake step at a time to the blocking thread.
    permit: Arc<Semaphore>,
    handshake_timeout: Duration,
}

/// A connection whose handshake is complete.
#[derive(Debug)]
pub struct Accepted {
    pub stream: Stream,
    /// Who it is by its certificate, if one was demanded.
    pub common_name: Option<CommonName>,
    /// It was asked for a certificate, and sent none.
    pub lacks_certificate: bool,
}

/// Why a client is not served.
#[derive(Debug, Error)]
pub enum HandshakeError {
    /// The client disconnected at once, as TCP health checks do.
    #[error("the client sent no data")]
    Silent,
    /// It began and did not go on.
    #[error("the TLS handshake timed out")]
    TooSlow,
    /// The connection broke.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// TLS does not let it in.
    #[error("{}", reason(.0))]
    Refused(#[from] rustls::Error),
}

/// The state of a handshake, between this thread and the other one.
struct Handshake {
    serving: Arc<ServerTls>,
    session: ServerConnection,
}

impl Acceptor {
    /// Loads the certificate. A client that exceeds `handshake_timeout` is disconnected.
    pub fn new(
        identity: &IdentityFiles,
        options: &TlsOptions,
        rules: &TlsRules,
        handshake_timeout: Duration,
    ) -> Result<Self, TlsError> {
        Acceptor::open(Some(identity), options, rules, handshake_timeout)
    }

    /// Without `identity`, it accepts only clients for which [`Self::with_named`] has a certificate.
    pub fn open(
        identity: Option<&IdentityFiles>,
        options: &TlsOptions,
        rules: &TlsRules,
        handshake_timeout: Duration,
    ) -> Result<Self, TlsError> {
        let serving = Arc::new(ServerTls::from_files(identity, options, rules, false)?);
        Ok(Acceptor {
            serving,
            named: None,
            permit: Arc::new(Semaphore::new(1)),
            handshake_timeout,
        })
    }

    /// Also accepts clients without a certificate. The caller must check [`Accepted::lacks_certificate`].
    #[doc(hidden)]
    pub fn admitting_anonymous(
        self,
        options: &TlsOptions,
        rules: &TlsRules,
    ) -> Result<Self, TlsError> {
        let serving = ServerTls::from_files(options.identity.as_ref(), options, rules, true)?;
        Ok(Acceptor { serving: Arc::new(serving), ..self })
    }

    /// Prefers these certificates to its own.
    #[must_use]
    pub fn with_named(self, certificates: Arc<dyn NamedCertificates>) -> Self {
        Acceptor { named: Some(certificates), ..self }
    }

    /// Runs the handshake, within the timeout.
    pub async fn accept(&self, mut stream: TcpStream) -> Result<Accepted, HandshakeError> {
        let handshake = timeout(self.handshake_timeout, self.run_handshake(&mut stream)).await;
        let Handshake { serving, session } = handshake.map_err(|_| HandshakeError::TooSlow)??;
        let certificate = session.peer_certificates().and_then(|chain| chain.first());
        let lacks_certificate = serving.verifier.is_some() && certificate.is_none();
        let common_name = certificate.and_then(common_name);
        // The acceptor has nothing left to do but to send what is waiting.
        let acceptor = TlsAcceptor::from(serving.config.clone());
        let stream = acceptor.accept_with(stream, |fresh| *fresh = session).await?;
        Ok(Accepted {
            stream: Stream::Tls(Box::new(stream.into())),
            common_name,
            lacks_certificate,
        })
    }

    async fn run_handshake(&self, stream: &mut TcpStream) -> Result<Handshake, HandshakeError> {
        let mut bytes = vec![0; READ_BYTES];
        let mut handshake = None;
        loop {
            let read = stream.read(&mut bytes).await?;
            if read == 0 {
                return Err(match handshake {
                    None => HandshakeError::Silent,
                    Some(_) => io::Error::from(io::ErrorKind::UnexpectedEof).into(),
                });
            }
            let input = bytes[..read].to_vec();
            let (mut next, outcome) = self.process_in_background(handshake, input).await?;
            let mut answer = Vec::new();
            while next.session.wants_write() {
                next.session.write_tls(&mut answer)?;
            }
            let written = stream.write_all(&answer).await;
            if let Err(refused) = outcome {
                // The answer says why, and would be lost if this side closed with words of the client unread.
                drop(timeout(CLOSE_TIMEOUT, close_gracefully(stream, &mut bytes)).await);
                return Err(refused.into());
            }
            written?;
            if !next.session.is_handshaking() {
                return Ok(next);
            }
            handshake = Some(next);
        }
    }

    /// Works out on another thread what these bytes mean.
    async fn process_in_background(
        &self,
        handshake: Option<Handshake>,
        input: Vec<u8>,
    ) -> Result<(Handshake, Result<(), rustls::Error>), HandshakeError> {
        let permit = self.permit.clone().acquire_owned().await.map_err(io::Error::other)?;
        let (serving, named) = (self.serving.clone(), self.named.clone());
        let task = tokio::task::spawn_blocking(move || {
            // Until it is done, also if nobody waits for it any more.
            let _permit = permit;
            let mut handshake = match handshake {
                Some(handshake) => handshake,
                None => Handshake::new(serving.current(), named)?,
            };
            let outcome = handshake.process(&input);
            Ok((handshake, outcome))
        });
        task.await.map_err(io::Error::other)?
    }
}

impl Handshake {
    fn new(
        serving: Arc<ServerTls>,
        named: Option<Arc<dyn NamedCertificates>>,
    ) -> Result<Self, rustls::Error> {
        let mut config = serving.config.clone();
        if let Some(named) = named {
            let own = config.cert_resolver.clone();
            Arc::make_mut(&mut config).cert_resolver = Arc::new(ByName(named, own));
        }
        let session = ServerConnection::new(config)?;
        Ok(Handshake { serving, session })
    }

    fn process(&mut self, mut input: &[u8]) -> Result<(), rustls::Error> {
        while !input.is_empty() {
            // It takes all that was read at once, and from memory nothing else can fail.
            let taken = self.session.read_tls(&mut input);
            // Nothing is read after `close_notify`.
            if taken.map_err(|error| rustls::Error::General(error.to_string()))? == 0 {
                break;
            }
            self.session.process_new_packets()?;
        }
        self.check_resumed()
    }

    /// A client that takes up an earlier session does not show its certificate anew, which may have expired.
    fn check_resumed(&self) -> Result<(), rustls::Error> {
        if self.session.is_handshaking()
            || self.session.handshake_kind() != Some(HandshakeKind::Resumed)
        {
            return Ok(());
        }
        let (Some(verifier), Some([certificate, others @ ..])) =
            (&self.serving.verifier, self.session.peer_certificates())
        else {
            return Ok(());
        };
        verifier.verify_client_cert(certificate, others, UnixTime::now()).map(drop)
    }
}

/// Ends this half of a connection, and waits until the client has ended its own.
async fn close_gracefully(stream: &mut TcpStream, bytes: &mut [u8]) -> io::Result<()> {
    stream.shutdown().await?;
    while stream.read(bytes).await? > 0 {}
    Ok(())
}

impl HandshakeError {
    /// False for port probes and network errors, which tell an operator nothing.
    pub fn should_log(&self) -> bool {
        match self {
            HandshakeError::Silent => false,
            // Without a cause of TLS it is the network, or the client has thought better of it.
            HandshakeError::Io(error) => reason_of_io(error).is_some(),
            HandshakeError::TooSlow | HandshakeError::Refused(_) => true,
        }
    }
}

/// How long a rejected client gets to read the alert.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// Fits most ClientHellos, and is less than a session can buffer after its handshake.
const READ_BYTES: usize = 4 * 1024;
