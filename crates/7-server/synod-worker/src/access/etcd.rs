//! [`EtcdAccess`]: the permissions of jobs on an etcd with authentication.
//!
//! There, a user who may write the records can submit any job, and so has the permissions of all jobs. A
//! worker or a command proves this by writing a public key among the records, and signs its tokens with the
//! private key. Reading the records reveals no secret. A visitor's password is checked by logging in.

use std::sync::Arc;
use std::time::Duration;

use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use ring::signature::Ed25519KeyPair;
use synod_base::LeaseId;
use synod_client::{ClientError, Consistency, Credentials, Kv, Remote};
use synod_jobs::cluster::JobId;
use synod_jobs::cluster::names::PREFIX;
use synod_state::kv::{DeleteRangeRequest, KeyRange, PutRequest, RangeRequest, TxnOp, TxnRequest};

use super::cache::Cache;
use super::call::{AccessError, Visitor};
use super::token::{public_key, sign, signer};

pub(super) struct EtcdAccess {
    cluster: Remote,
    own_key: Cache<(), Arc<Ed25519KeyPair>>,
    /// The public keys that were found in etcd.
    signers: Cache<String, ()>,
    /// Whether a visitor may submit jobs, by the hash of its name and password.
    visitors: Cache<Vec<u8>, bool>,
}

impl EtcdAccess {
    pub fn new(cluster: Remote) -> Self {
        EtcdAccess { cluster, own_key: Cache::new(), signers: Cache::new(), visitors: Cache::new() }
    }

    pub async fn token(&self, job: &JobId, address: &str) -> Result<String, AccessError> {
        let key = match self.own_key.get(&(), KEY_TTL / 2) {
            Some(key) => key,
            None => match self.register_key().await {
                Ok(key) => key,
                Err(error) => self.own_key.get(&(), KEY_TTL).ok_or(error)?,
            },
        };
        Ok(sign(&key, job, address))
    }

    async fn register_key(&self) -> Result<Arc<Ed25519KeyPair>, AccessError> {
        let key = generate_key()
            .ok_or_else(|| AccessError::Unavailable("cannot generate a key".into()))?;
        let (_, lease) = self.cluster.lease_grant(LeaseId(0), KEY_TTL.as_secs() as i64).await?;
        let name = record_of(&public_key(&key));
        let put = PutRequest { key: name.into(), lease: lease.id, ..Default::default() };
        self.cluster.put(put).await.map_err(error_of_user)?;
        self.own_key.insert((), key.clone());
        Ok(key)
    }

    pub async fn accepts(
        &self,
        token: &str,
        job: &JobId,
        address: &str,
    ) -> Result<bool, AccessError> {
        let Some(record) = signer(token, job, address).map(record_of) else { return Ok(false) };
        if self.signers.get(&record, KEY_TTL).is_none() {
            if self.cluster.get(record.clone()).await?.1.is_none() {
                return Ok(false);
            }
            self.signers.insert(record, ());
        }
        Ok(true)
    }

    /// Whether the visitor may write the records. Fails if it may not read them.
    pub async fn may_submit(&self, visitor: &Visitor) -> Result<bool, AccessError> {
        // A worker cannot present a visitor's certificate to etcd.
        let Visitor::Password { name, password } = visitor.clone() else {
            return Err(AccessError::Unauthenticated);
        };
        let hash = digest(&SHA256, format!("{name}:{password}").as_bytes()).as_ref().to_vec();
        if let Some(may_submit) = self.visitors.get(&hash, LOGIN_TTL) {
            return Ok(may_submit);
        }
        let user = self.cluster.with_credentials(Credentials { user: name, password });
        let range = KeyRange::prefix(PREFIX);
        let read = RangeRequest { range: range.clone(), count_only: true, ..Default::default() };
        user.range(read, Consistency::Linearizable).await.map_err(error_of_user)?;
        // etcd checks the permissions of both branches. Without comparisons, it never runs this one.
        let failure = vec![TxnOp::DeleteRange(DeleteRangeRequest { range, prev_kv: false })];
        let written = user.txn(TxnRequest { failure, ..Default::default() }).await;
        let may_submit = match written.map_err(error_of_user) {
            Ok(_) => true,
            Err(AccessError::Denied) => false,
            Err(error) => return Err(error),
        };
        self.visitors.insert(hash, may_submit);
        Ok(may_submit)
    }
}

fn generate_key() -> Option<Arc<Ed25519KeyPair>> {
    let mut seed = [0; 32];
    SystemRandom::new().fill(&mut seed).ok()?;
    Ed25519KeyPair::from_seed_unchecked(&seed).ok().map(Arc::new)
}

fn record_of(public_key: &str) -> String {
    format!("{PREFIX}signer/{public_key}")
}

/// For a request whose purpose is to check its user.
fn error_of_user(error: ClientError) -> AccessError {
    match error {
        ClientError::Status { code, .. } if code == "PermissionDenied" => AccessError::Denied,
        // The code differs between a wrong password and a user who has none.
        ClientError::Status { message, .. } if message.contains("authentication failed") => {
            AccessError::Unauthenticated
        }
        error => error.into(),
    }
}

/// The lease of a public key, and how long a worker remembers one.
const KEY_TTL: Duration = Duration::from_mins(5);
/// A status page polls, and each login makes etcd hash a password.
const LOGIN_TTL: Duration = Duration::from_secs(30);
