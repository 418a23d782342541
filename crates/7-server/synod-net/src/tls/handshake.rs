//! Greets who connects to a port with TLS, beside the node's loop.
//!
//! A signature with a key of RSA takes about a millisecond, and after a failure all clients come back at
//! once. So this thread only reads and writes bytes here. What they mean is worked out on another one, for
//! one client at a time: a storm of them takes no more than one core, and the node goes on. There the files
//! are looked at, too, since that may wait for a disk.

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

use super::files::FromFiles;
use super::names::common_name;
use super::serving::Serving;
use super::stream::Stream;
use super::{IdentityFiles, TlsError, TlsOptions, TlsRules};

/// Greets the clients of one port. Cheap to clone.
#[derive(Clone)]
pub struct Acceptor {
    serving: Arc<FromFiles<Serving>>,
    /// Whose turn it is on the other thread.
    turn: Arc<Semaphore>,
    patience: Duration,
}

/// A client that has been greeted.
#[derive(Debug)]
pub struct Accepted {
    pub stream: Stream,
    /// Who it is by its certificate, if one was demanded.
    pub common_name: Option<CommonName>,
}

/// Why a client is not served.
#[derive(Debug, Error)]
pub enum HandshakeError {
    /// It has gone without a word, as those do who only want to know whether somebody listens.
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
struct Greeting {
    serving: Arc<Serving>,
    session: ServerConnection,
}

impl Acceptor {
    /// That of a port whose certificate is in these files. Who needs longer than `patience` is sent away.
    pub fn new(
        identity: &IdentityFiles,
        options: &TlsOptions,
        rules: &TlsRules,
        patience: Duration,
    ) -> Result<Self, TlsError> {
        let serving = Arc::new(Serving::from_files(identity, options, rules)?);
        Ok(Acceptor { serving, turn: Arc::new(Semaphore::new(1)), patience })
    }

    /// Shakes hands.
    pub async fn accept(&self, mut stream: TcpStream) -> Result<Accepted, HandshakeError> {
        let greeting = timeout(self.patience, self.shake_hands(&mut stream)).await;
        let Greeting { serving, session } = greeting.map_err(|_| HandshakeError::TooSlow)??;
        let certificate = session.peer_certificates().and_then(|chain| chain.first());
        let common_name = certificate.and_then(common_name);
        // The acceptor has nothing left to do but to send what is waiting.
        let acceptor = TlsAcceptor::from(serving.config.clone());
        let stream = acceptor.accept_with(stream, |fresh| *fresh = session).await?;
        Ok(Accepted { stream: Stream::Tls(Box::new(stream.into())), common_name })
    }

    async fn shake_hands(&self, stream: &mut TcpStream) -> Result<Greeting, HandshakeError> {
        let mut bytes = vec![0; READ_BYTES];
        let mut greeting = None;
        loop {
            let read = stream.read(&mut bytes).await?;
            if read == 0 {
                return Err(match greeting {
                    None => HandshakeError::Silent,
                    Some(_) => io::Error::from(io::ErrorKind::UnexpectedEof).into(),
                });
            }
            let said = bytes[..read].to_vec();
            let (mut next, outcome) = self.think(greeting, said).await?;
            let mut answer = Vec::new();
            while next.session.wants_write() {
                next.session.write_tls(&mut answer)?;
            }
            let written = stream.write_all(&answer).await;
            if let Err(refused) = outcome {
                // The answer says why, and would be lost if this side closed with words of the client unread.
                drop(timeout(FAREWELL, say_farewell(stream, &mut bytes)).await);
                return Err(refused.into());
            }
            written?;
            if !next.session.is_handshaking() {
                return Ok(next);
            }
            greeting = Some(next);
        }
    }

    /// Works out on another thread what these bytes mean.
    async fn think(
        &self,
        greeting: Option<Greeting>,
        said: Vec<u8>,
    ) -> Result<(Greeting, Result<(), rustls::Error>), HandshakeError> {
        let turn = self.turn.clone().acquire_owned().await.map_err(io::Error::other)?;
        let serving = self.serving.clone();
        let thought = tokio::task::spawn_blocking(move || {
            // Until it is done, also if nobody waits for it any more.
            let _turn = turn;
            let mut greeting = match greeting {
                Some(greeting) => greeting,
                None => Greeting::new(serving.current())?,
            };
            let outcome = greeting.hear(&said);
            Ok((greeting, outcome))
        });
        thought.await.map_err(io::Error::other)?
    }
}

impl Greeting {
    fn new(serving: Arc<Serving>) -> Result<Self, rustls::Error> {
        let session = ServerConnection::new(serving.config.clone())?;
        Ok(Greeting { serving, session })
    }

    fn hear(&mut self, mut said: &[u8]) -> Result<(), rustls::Error> {
        while !said.is_empty() {
            // It takes all that was read at once, and from memory nothing else can fail.
            let taken = self.session.read_tls(&mut said);
            // Behind its goodbye nothing is taken any more.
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
async fn say_farewell(stream: &mut TcpStream, bytes: &mut [u8]) -> io::Result<()> {
    stream.shutdown().await?;
    while stream.read(bytes).await? > 0 {}
    Ok(())
}

/// Whether there is anything to say of a failed greeting: others only look whether somebody listens.
impl HandshakeError {
    pub fn should_log(&self) -> bool {
        match self {
            HandshakeError::Silent => false,
            // Without a cause of TLS it is the network, or the client has thought better of it.
            HandshakeError::Io(error) => reason_of_io(error).is_some(),
            HandshakeError::TooSlow | HandshakeError::Refused(_) => true,
        }
    }
}

/// For a client that is not let in to hear why.
const FAREWELL: Duration = Duration::from_millis(500);

/// A client's first words fit in here, mostly. Less than what may wait in a session after its handshake.
const READ_BYTES: usize = 4 * 1024;
