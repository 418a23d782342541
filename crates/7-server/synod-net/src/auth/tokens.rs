//! Tokens signed with the cluster's secret. They hold the user name, the auth revision and the time of
//! issue. Every node can verify them, so issuing one needs no write.

use ring::hmac;
use synod_base::readable::hex;
use synod_state::auth::{AuthRevision, TokenKey};

/// What a token says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Claims {
    /// Who has it.
    pub name: String,
    /// As of which revision of users.
    pub proved_at: AuthRevision,
    /// When it was given, in seconds since 1970.
    pub issued_at: u64,
}

/// `REVISION.SECONDS.NAME.SIGNATURE`, all in hexadecimal.
pub(super) fn sign(key: &TokenKey, claims: &Claims) -> String {
    let Claims { name, proved_at, issued_at } = claims;
    let payload = format!("{:x}.{issued_at:x}.{}", proved_at.0, hex(name.as_bytes()));
    let signature = hmac::sign(&hmac_key(key), payload.as_bytes());
    format!("{payload}.{}", hex(signature.as_ref()))
}

/// What a token says, if the secret has signed it.
pub(super) fn read(key: &TokenKey, token: &str) -> Option<Claims> {
    let (payload, signature) = token.rsplit_once('.')?;
    hmac::verify(&hmac_key(key), payload.as_bytes(), &unhex(signature)?).ok()?;
    let mut parts = payload.split('.');
    let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
    let (proved_at, issued_at) = (AuthRevision(number()?), number()?);
    let name = String::from_utf8(unhex(parts.next()?)?).ok()?;
    Some(Claims { name, proved_at, issued_at })
}

/// A secret for one purpose. The payload of no token starts like this.
pub(super) fn derive(key: &TokenKey, purpose: &str) -> String {
    hex(hmac::sign(&hmac_key(key), format!("secret:{purpose}").as_bytes()).as_ref())
}

/// The revision that a token names, whoever has signed it.
pub(super) fn revision_of(token: &str) -> Option<AuthRevision> {
    let (revision, _) = token.split_once('.')?;
    u64::from_str_radix(revision, 16).ok().map(AuthRevision)
}

fn hmac_key(key: &TokenKey) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &key.0)
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    let digits = text.as_bytes();
    if !digits.len().is_multiple_of(2) || !digits.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    digits.chunks(2).map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_with_its_key_and_unchanged_only() {
        let key = TokenKey(b"secret".to_vec().into());
        let claims = Claims {
            name: "ann ü.".to_owned(),
            proved_at: AuthRevision(17),
            issued_at: 1_700_000_000,
        };
        let token = sign(&key, &claims);
        assert_eq!(read(&key, &token), Some(claims));
        assert_eq!(revision_of(&token), Some(AuthRevision(17)));
        assert_eq!(read(&TokenKey(b"other".to_vec().into()), &token), None);
        for (at, _) in token.char_indices() {
            let mut changed = token.clone().into_bytes();
            changed[at] = if changed[at] == b'0' { b'1' } else { b'0' };
            assert_eq!(read(&key, std::str::from_utf8(&changed).unwrap()), None, "{at}");
        }
        for odd in ["", ".", "...", "a.b", "1.2.zz.00", "é.é"] {
            assert_eq!(read(&key, odd), None, "{odd}");
        }
    }
}
