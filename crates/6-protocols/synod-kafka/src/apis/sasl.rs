//! SASL with the mechanisms PLAIN (RFC 4616) and SCRAM.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, KafkaError, RequestHeader};

use super::code_and_message;
use crate::scram::{Challenge, ClientFirst, Mechanism};
use crate::session::{CloseReason, Session};

#[derive(Default)]
pub(crate) struct Sasl {
    step: Step,
    /// After a handshake of version 0, tokens have no request around them.
    is_bare: bool,
}

/// The token that is expected next.
#[derive(Default)]
enum Step {
    #[default]
    Idle,
    Plain,
    ScramFirst(Mechanism),
    ScramFinal(Box<Challenge>),
    Failed,
}

impl Session<'_> {
    pub fn expects_bare_token(&self) -> Result<bool, CloseReason> {
        let sasl = &self.state().sasl;
        match sasl.step {
            Step::Failed => Err(CloseReason::NotAuthenticated),
            Step::Idle => Ok(false),
            _ => Ok(sasl.is_bare),
        }
    }

    pub fn sasl_handshake(
        &self,
        header: &RequestHeader,
        body: Bytes,
    ) -> Result<Vec<Bytes>, CloseReason> {
        let SaslHandshakeRequest { mechanism } = header.decode_body(body)?;
        let (step, error) = match Mechanism::ALL.into_iter().find(|own| own.name() == mechanism) {
            Some(scram) => (Step::ScramFirst(scram), ErrorCode::NONE),
            None if mechanism == PLAIN => (Step::Plain, ErrorCode::NONE),
            None => (Step::Idle, ErrorCode::UNSUPPORTED_SASL_MECHANISM),
        };
        self.state().sasl = Sasl { step, is_bare: header.version == 0 };
        let names = [PLAIN].into_iter().chain(Mechanism::ALL.map(Mechanism::name));
        let response = SaslHandshakeResponse { error, mechanisms: names.map(Into::into).collect() };
        Ok(header.encode_response::<SaslHandshakeRequest>(&response))
    }

    pub async fn authenticate(
        &self,
        header: &RequestHeader,
        body: Bytes,
    ) -> Result<Vec<Bytes>, CloseReason> {
        let SaslAuthenticateRequest { auth_bytes } = header.decode_body(body)?;
        let result = self.on_token(&auth_bytes).await;
        let (error, error_message) = code_and_message(&result);
        if error.is_retriable() {
            // Clients give up after any error code, but connect again after a disconnect.
            return Err(CloseReason::Unavailable);
        }
        let auth_bytes = result.unwrap_or_default();
        let response =
            SaslAuthenticateResponse { error, error_message, auth_bytes, ..Default::default() };
        Ok(header.encode_response::<SaslAuthenticateRequest>(&response))
    }

    pub async fn authenticate_bare(&self, token: &[u8]) -> Result<Vec<Bytes>, CloseReason> {
        self.on_token(token).await.map(|reply| vec![reply]).or(Err(CloseReason::NotAuthenticated))
    }

    /// Returns the server's token. It is boxed, because every request's future would include it.
    fn on_token<'a>(&'a self, token: &'a [u8]) -> BoxFuture<'a, Result<Bytes, KafkaError>> {
        Box::pin(async move {
            let step = std::mem::replace(&mut self.state().sasl.step, Step::Failed);
            let (next, reply) = match (step, self.host.users()) {
                (Step::Plain, _) => {
                    self.log_in(token).await.map(|()| (Step::Idle, String::new()))?
                }
                (Step::ScramFirst(mechanism), Some(users)) => {
                    let first = ClientFirst::parse(token);
                    let first = first.ok_or_else(|| FAILED.because("invalid SCRAM message"))?;
                    let login = users.begin_scram(first.user.clone(), mechanism).await?;
                    let (challenge, reply) = first.challenge(login);
                    (Step::ScramFinal(Box::new(challenge)), reply)
                }
                (Step::ScramFinal(challenge), Some(users)) => {
                    let Some(reply) = challenge.verify(token) else {
                        synod_client::audit::login_failed(
                            &challenge.login.user,
                            "invalid SCRAM proof",
                        );
                        tokio::time::sleep(FAILURE_DELAY).await;
                        return Err(FAILED.because(WRONG_PROOF));
                    };
                    users.complete_scram(&challenge.login);
                    (Step::Idle, reply)
                }
                _ => return Err(ErrorCode::ILLEGAL_SASL_STATE.into()),
            };
            self.state().sasl.step = next;
            Ok(reply.into())
        })
    }

    async fn log_in(&self, token: &[u8]) -> Result<(), KafkaError> {
        let parts = Vec::from_iter(str::from_utf8(token).unwrap_or("").splitn(4, '\0'));
        match parts[..] {
            [acts_as, user, password] if acts_as.is_empty() || acts_as == user => {
                self.host.log_in(user.into(), password.into()).await
            }
            _ => Err(FAILED.because("invalid PLAIN token")),
        }
    }
}

const PLAIN: &str = "PLAIN";
const FAILED: ErrorCode = ErrorCode::SASL_AUTHENTICATION_FAILED;
const WRONG_PROOF: &str = "authentication failed: invalid user name or password, or the user has \
    no SCRAM credential for this mechanism";
/// As in Kafka. PLAIN is slowed by bcrypt.
const FAILURE_DELAY: Duration = Duration::from_millis(100);
