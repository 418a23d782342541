//! Makes the key in a node's settings a key of root, and revokes the one that the settings had before.
//!
//! Each step can be repeated, and several nodes may run them at once. An unchanged key needs no write, so a
//! node with a full disk still starts.

use axum::http::StatusCode;
use synod_net::auth::Passwords;
use synod_protocol::objects::ObjectError;
use synod_state::auth::ROOT;

use super::table::{AccessKeys, KeyPair};

impl AccessKeys {
    /// The server has already created root and enabled authentication.
    pub async fn install_root_key(
        &self,
        passwords: &Passwords,
        pair: &KeyPair,
    ) -> Result<(), ObjectError> {
        self.allow_chosen_ids().await?;
        let password = password_of_secret(&pair.secret);
        for old in self.list().await? {
            if old.is_from_settings && (old.id != pair.id || old.secret != pair.secret) {
                let replaced =
                    passwords.replace_root_password(password_of_secret(&old.secret), password);
                replaced.await.map_err(unavailable)?;
                self.delete(&old.id).await?;
            }
        }
        // Another node may replace the password while this one binds the key to it.
        while !self.has_root_key(pair).await? {
            self.store(ROOT.into(), pair.clone(), true).await?;
        }
        Ok(())
    }

    async fn has_root_key(&self, pair: &KeyPair) -> Result<bool, ObjectError> {
        let stored = self.read(&pair.id).await?;
        self.catch_up().await?;
        Ok(stored.is_some_and(|key| {
            key.is_from_settings && key.secret == pair.secret && self.owner(&key).is_some()
        }))
    }
}

/// The password that a new root gets with `--s3-secret-key`.
pub fn password_of_secret(secret: &str) -> &str {
    (0..=MAX_PASSWORD_BYTES).rev().find_map(|end| secret.get(..end)).unwrap_or(secret)
}

fn unavailable(why: impl ToString) -> ObjectError {
    ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}

/// bcrypt's limit.
const MAX_PASSWORD_BYTES: usize = 72;
