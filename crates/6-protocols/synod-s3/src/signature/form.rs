//! The signature of a form, of either version. It covers the policy, which has the time limit.

use base64::prelude::{BASE64_STANDARD, Engine};
use ring::hmac;

use super::claim::{Proof, Signature, mismatch};
use super::v4::{ALGORITHM, signing_key};
use crate::encoding::from_hex;
use crate::{Code, Form, Result};

#[derive(Debug)]
pub(super) struct Fields<'a> {
    policy: &'a str,
    /// `None` in version 2.
    scope: Option<&'a str>,
    signature: &'a str,
}

impl<'a> Signature<'a> {
    /// `None` if the form is anonymous.
    pub fn of_form(form: &'a Form) -> Result<Option<Self>> {
        let invalid = || {
            Code::InvalidArgument.because(
                "a signed form needs policy, x-amz-algorithm, x-amz-credential and x-amz-signature \
                 before its file",
            )
        };
        let v4 =
            ["x-amz-algorithm", "x-amz-credential", "x-amz-signature"].map(|own| form.field(own));
        let v2 = ["awsaccesskeyid", "signature"].map(|own| form.field(own));
        let (access_key, scope, signature) = match (v4, v2) {
            ([None, None, None], [None, None]) => return Ok(None),
            ([Some(ALGORITHM), Some(credential), Some(signature)], _)
                if credential.ends_with("/s3/aws4_request") =>
            {
                let key = credential.rsplitn(5, '/').nth(4).ok_or_else(invalid)?;
                (key, Some(&credential[key.len() + 1..]), signature)
            }
            (_, [Some(key), Some(signature)]) => (key, None, signature),
            _ => return Err(invalid()),
        };
        let policy = form.field("policy").ok_or_else(invalid)?;
        Ok(Some(Signature { access_key, proof: Proof::Form(Fields { policy, scope, signature }) }))
    }
}

impl Fields<'_> {
    pub fn verify(&self, secret: &str) -> Result<()> {
        let (key, signature) = match self.scope {
            Some(scope) => {
                (signing_key(secret, scope), from_hex::<32>(self.signature).map(Vec::from))
            }
            None => (
                hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes()),
                BASE64_STANDARD.decode(self.signature).ok(),
            ),
        };
        hmac::verify(&key, self.policy.as_bytes(), &signature.ok_or_else(mismatch)?)
            .map_err(|_| mismatch())
    }
}
