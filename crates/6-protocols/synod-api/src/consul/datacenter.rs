//! The name of the one datacenter that a cluster appears as.

use std::str::FromStr;
use std::sync::Arc;

use serde::Deserialize;
use thiserror::Error;

use super::ApiError;

/// The datacenter's name in the Consul API and in DNS: one DNS label, in lower case. The default
/// is `dc1`.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct Datacenter(Arc<str>);

/// A text that cannot be the name of a datacenter.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error(
    "invalid datacenter name {0:?}: use 1 to 63 letters, digits, `-` and `_`, but not service, \
     node, addr or dc, which have a meaning in DNS names"
)]
pub struct InvalidDatacenter(String);

impl Datacenter {
    /// The name, in lower case.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Rejects a request for another datacenter. An empty name means this one.
    pub(super) fn check(&self, requested: &str) -> Result<(), ApiError> {
        if requested.is_empty() || requested == self.as_str() {
            return Ok(());
        }
        let own = self.as_str();
        Err(ApiError::new(500, format!("No path to datacenter: this is {own} (see --datacenter)")))
    }
}

impl Default for Datacenter {
    fn default() -> Self {
        Datacenter("dc1".into())
    }
}

impl FromStr for Datacenter {
    type Err = InvalidDatacenter;

    fn from_str(text: &str) -> Result<Self, InvalidDatacenter> {
        let name = text.to_ascii_lowercase();
        let is_valid = (1..=63).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
            && !matches!(name.as_str(), "service" | "node" | "addr" | "dc");
        if is_valid { Ok(Datacenter(name.into())) } else { Err(InvalidDatacenter(text.into())) }
    }
}

impl TryFrom<String> for Datacenter {
    type Error = InvalidDatacenter;

    fn try_from(text: String) -> Result<Self, InvalidDatacenter> {
        text.parse()
    }
}
