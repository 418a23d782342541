//! Checks a form against its policy. The signature covers only the policy, so each field needs a condition.

use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;

use super::Form;
use crate::{Code, Result, S3Error, checksum, dates};

impl Form {
    /// Returns the sizes that the file may have.
    pub fn check_policy(&self, bucket: &str, now_ms: u64) -> Result<RangeInclusive<u64>> {
        let Some(encoded) = self.field("policy") else { return Ok(0..=u64::MAX) };
        let Policy { expires_ms, tests, sizes } = Policy::parse(encoded).ok_or_else(|| {
            Code::InvalidPolicyDocument.because(
                "expected base64 of JSON with an expiration in ISO 8601, and with conditions that are \
                 exact, starts-with or content-length-range",
            )
        })?;
        if expires_ms <= now_ms {
            return Err(denied("it has expired"));
        }
        for Test { field, text, is_prefix } in &tests {
            let value =
                if field == "bucket" { bucket } else { self.field(field).unwrap_or_default() };
            let holds = match (*is_prefix, field.as_str()) {
                (false, _) => value == text.as_str(),
                // Browsers use the last of several types.
                (true, "content-type") => {
                    value.split(',').all(|own| own.trim().starts_with(text.as_str()))
                }
                (true, _) => value.starts_with(text.as_str()),
            };
            if !holds {
                let verb = if *is_prefix { "start with" } else { "be" };
                return Err(denied(&format!("{field} must {verb} {text:?}")));
            }
        }
        let mut names = self.0.keys().map(String::as_str).chain(["bucket"]);
        match names.find(|name| !is_exempt(name) && tests.iter().all(|own| own.field != *name)) {
            Some(name) => Err(denied(&format!("it has no condition for the field {name}"))),
            None => Ok(sizes),
        }
    }
}

struct Policy {
    expires_ms: u64,
    tests: Vec<Test>,
    sizes: RangeInclusive<u64>,
}

struct Test {
    field: String,
    text: String,
    is_prefix: bool,
}

impl Policy {
    fn parse(encoded: &str) -> Option<Policy> {
        let json = BASE64_STANDARD.decode(encoded.replace(['\r', '\n'], "")).ok()?;
        let json: Value = serde_json::from_slice(&json).ok()?;
        let expires_ms = dates::parse_iso(json["expiration"].as_str()?)?;
        let mut policy = Policy { expires_ms, tests: Vec::new(), sizes: 0..=u64::MAX };
        json["conditions"].as_array()?.iter().try_for_each(|own| policy.add(own))?;
        Some(policy)
    }

    fn add(&mut self, condition: &Value) -> Option<()> {
        if let Some(pairs) = condition.as_object().filter(|pairs| !pairs.is_empty()) {
            return pairs.iter().try_for_each(|(field, value)| self.add_test(field, value, false));
        }
        let [operator, first, second] = condition.as_array()?.as_slice() else { return None };
        let field = first.as_str().and_then(|name| name.strip_prefix('$'));
        match operator.as_str()?.to_ascii_lowercase().as_str() {
            "eq" => self.add_test(field?, second, false),
            "starts-with" => self.add_test(field?, second, true),
            "content-length-range" => {
                let [min, max] = [first, second]
                    .map(|own| text_of(own)?.trim_end_matches(".0").parse::<u64>().ok());
                self.sizes = min?.max(*self.sizes.start())..=max?.min(*self.sizes.end());
                Some(())
            }
            _ => None,
        }
    }

    fn add_test(&mut self, field: &str, value: &Value, is_prefix: bool) -> Option<()> {
        self.tests.push(Test {
            field: field.to_ascii_lowercase(),
            text: text_of(value)?,
            is_prefix,
        });
        Some(())
    }
}

fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

/// A checksum can only make the upload fail.
fn is_exempt(field: &str) -> bool {
    matches!(field, "policy" | "signature" | "awsaccesskeyid" | "x-amz-signature")
        || field.starts_with("x-ignore-")
        || field.starts_with(checksum::PREFIX)
}

fn denied(why: &str) -> S3Error {
    Code::AccessDenied.because(format!("the form's policy does not allow this upload: {why}"))
}
