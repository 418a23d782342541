//! Join tokens: `synod1.ID.SECRET.PUBLIC_KEY`, with which a new node verifies the cluster and gets its key.
//!
//! The secret is a MAC of the ID, and a MAC of the stored record with its revision and the cluster's ID. No
//! token can be made from the store, and a record that is changed, written back or restored matches no token.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::digest::SHA256_OUTPUT_LEN;
use ring::hmac;
use synod_base::{ClusterId, Revision};
use synod_client::tls::{Tls, Trust, authorities};
use synod_client::{ClientError, Consistency, Embedded, Kv};
use synod_net::audit::AuditLog;
use synod_state::kv::{DeleteRangeRequest, KeyRange, PutRequest, RangeRequest};

use super::authority::peer_anchor;
use super::{Authority, PkiError};

/// The tokens of a running cluster.
#[derive(Clone, Debug)]
pub(crate) struct JoinTokens {
    pub authority: Arc<Authority>,
    pub kv: Embedded,
    pub audit_log: AuditLog,
}

pub(crate) struct JoinToken {
    pub id: String,
    secret: Vec<u8>,
    pub(super) public_key: [u8; 65],
}

struct Record {
    id: String,
    expires_ms: u64,
    revision: Revision,
    cluster: ClusterId,
}

impl Record {
    fn signed_text(&self) -> String {
        let Record { id, expires_ms, revision, cluster } = self;
        format!("join record {id} {expires_ms} {} {}", revision.0, cluster.0)
    }
}

impl JoinTokens {
    /// Returns the token and its expiry in Unix milliseconds. It also deletes the expired ones.
    pub(super) async fn create(&self, ttl: Duration) -> Result<(JoinToken, u64), ClientError> {
        for Record { id, expires_ms, .. } in self.stored().await? {
            if expires_ms <= self.now_ms() {
                self.delete(&id).await?;
            }
        }
        let id = format!("{:016x}", fastrand::u64(..));
        let expires_ms = self.now_ms() + ttl.as_millis() as u64;
        let (key, value) = (key_of(&id).into(), expires_ms.to_string().into());
        let (header, _) = self.kv.put(PutRequest { key, value, ..PutRequest::default() }).await?;
        let record = Record {
            id: id.clone(),
            expires_ms,
            revision: header.revision,
            cluster: header.cluster,
        };
        let sign = |text: String| hmac::sign(&self.authority.secrets, text.as_bytes());
        let secret = [sign(key_of(&id)).as_ref(), sign(record.signed_text()).as_ref()].concat();
        Ok((JoinToken { id, secret, public_key: self.authority.public_key }, expires_ms))
    }

    /// The IDs and expiry times of the unexpired tokens.
    pub(super) async fn list(&self) -> Result<Vec<(String, u64)>, ClientError> {
        let tokens = self.stored().await?.into_iter().map(|own| (own.id, own.expires_ms));
        Ok(tokens.filter(|(_, expires_ms)| *expires_ms > self.now_ms()).collect())
    }

    /// Returns whether the token existed.
    pub(super) async fn delete(&self, id: &str) -> Result<bool, ClientError> {
        let request = DeleteRangeRequest { range: KeyRange::one(key_of(id)), prev_kv: false };
        Ok(self.kv.delete(request).await?.1.deleted > 0)
    }

    /// The authority's key, if the token is valid. A guessed secret causes no request to the store.
    pub(crate) async fn redeem(&self, token: &JoinToken) -> Result<Option<&str>, ClientError> {
        let is_signed = |text: String, mac: &[u8]| {
            hmac::verify(&self.authority.secrets, text.as_bytes(), mac).is_ok()
        };
        let (of_id, of_record) =
            token.secret.split_at_checked(SHA256_OUTPUT_LEN).unwrap_or_default();
        if !is_signed(key_of(&token.id), of_id) {
            return Ok(None);
        }
        let record = self.stored().await?.into_iter().find(|own| own.id == token.id);
        let is_valid = record.is_some_and(|own| {
            own.expires_ms > self.now_ms() && is_signed(own.signed_text(), of_record)
        });
        Ok(is_valid.then_some(self.authority.key_pem.as_str()))
    }

    /// An unreadable expiry counts as past.
    async fn stored(&self) -> Result<Vec<Record>, ClientError> {
        let request = RangeRequest { range: KeyRange::prefix(PREFIX), ..RangeRequest::default() };
        let (header, found) = self.kv.range(request, Consistency::Linearizable).await?;
        let tokens = found.kvs.iter().map(|own| {
            let id = String::from_utf8_lossy(&own.key[PREFIX.len()..]).into_owned();
            let expires_ms = String::from_utf8_lossy(&own.value).parse::<u64>().unwrap_or(0);
            Record { id, expires_ms, revision: own.mod_revision, cluster: header.cluster }
        });
        Ok(tokens.collect())
    }

    fn now_ms(&self) -> u64 {
        self.kv.node().clock().now_ms()
    }
}

impl JoinToken {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (id, rest) = text.trim().strip_prefix("synod1.")?.split_once('.')?;
        let (secret, public_key) = rest.split_once('.')?;
        Some(JoinToken {
            id: id.to_owned(),
            secret: BASE64.decode(secret).ok()?,
            public_key: BASE64.decode(public_key).ok()?.try_into().ok()?,
        })
    }

    /// Trusts only the peer ports of this token's cluster.
    pub(crate) fn tls(&self) -> Result<Tls, PkiError> {
        authorities(peer_anchor(self.public_key)?.as_bytes())
            .and_then(|trusted| Tls::new(&Trust::Authorities(trusted), None))
            .map_err(|_| PkiError::BadToken)
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (secret, public_key) = (BASE64.encode(&self.secret), BASE64.encode(self.public_key));
        write!(f, "synod1.{}.{secret}.{public_key}", self.id)
    }
}

fn key_of(id: &str) -> String {
    format!("{PREFIX}{id}")
}

const PREFIX: &str = "synod/join-tokens/";
