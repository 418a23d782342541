//! SASL with the mechanism PLAIN (RFC 4616). SCRAM would need other password hashes than users have.

use bytes::Bytes;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, KafkaError, RequestHeader};

use super::code_and_message;
use crate::session::{CloseReason, Session};

#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Sasl {
    #[default]
    Idle,
    ExpectsRequest,
    /// After a handshake of version 0, the token has no request around it.
    ExpectsBareToken,
    Failed,
}

impl Session<'_> {
    pub fn expects_bare_token(&self) -> Result<bool, CloseReason> {
        match self.state().sasl {
            Sasl::Failed => Err(CloseReason::NotAuthenticated),
            state => Ok(state == Sasl::ExpectsBareToken),
        }
    }

    pub fn sasl_handshake(
        &self,
        header: &RequestHeader,
        body: Bytes,
    ) -> Result<Vec<Bytes>, CloseReason> {
        let SaslHandshakeRequest { mechanism } = header.decode_body(body)?;
        let (state, error) = match (&*mechanism, header.version) {
            (PLAIN, 0) => (Sasl::ExpectsBareToken, ErrorCode::NONE),
            (PLAIN, _) => (Sasl::ExpectsRequest, ErrorCode::NONE),
            _ => (Sasl::Idle, ErrorCode::UNSUPPORTED_SASL_MECHANISM),
        };
        self.state().sasl = state;
        let response = SaslHandshakeResponse { error, mechanisms: vec![PLAIN.into()] };
        Ok(header.encode_response::<SaslHandshakeRequest>(&response))
    }

    pub async fn authenticate(
        &self,
        header: &RequestHeader,
        body: Bytes,
    ) -> Result<Vec<Bytes>, CloseReason> {
        let SaslAuthenticateRequest { auth_bytes } = header.decode_body(body)?;
        let (error, error_message) = code_and_message(&self.log_in(&auth_bytes).await);
        if error.is_retriable() {
            // Clients give up after any error code, but connect again after a disconnect.
            return Err(CloseReason::Unavailable);
        }
        let response = SaslAuthenticateResponse { error, error_message, ..Default::default() };
        Ok(header.encode_response::<SaslAuthenticateRequest>(&response))
    }

    pub async fn authenticate_bare(&self, token: &[u8]) -> Result<Vec<Bytes>, CloseReason> {
        self.log_in(token).await.map(|()| vec![Bytes::new()]).or(Err(CloseReason::NotAuthenticated))
    }

    async fn log_in(&self, token: &[u8]) -> Result<(), KafkaError> {
        let before = std::mem::replace(&mut self.state().sasl, Sasl::Failed);
        ErrorCode::ILLEGAL_SASL_STATE.unless(before != Sasl::Idle)?;
        let parts = Vec::from_iter(str::from_utf8(token).unwrap_or("").splitn(4, '\0'));
        match parts[..] {
            [acts_as, user, password] if acts_as.is_empty() || acts_as == user => {
                self.host.log_in(user.into(), password.into()).await?;
            }
            _ => return Err(ErrorCode::SASL_AUTHENTICATION_FAILED.because("invalid PLAIN token")),
        }
        self.state().sasl = Sasl::Idle;
        Ok(())
    }
}

const PLAIN: &str = "PLAIN";
