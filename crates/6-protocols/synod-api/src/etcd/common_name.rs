//! The identity in a client's TLS certificate.

use std::sync::Arc;

use synod_request::auth::{AuthRevision, Identity};

/// The common name in the certificate with which a client has connected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommonName {
    pub name: Arc<str>,
    /// Which of the users who have had this name it was issued for. Only the cluster's authority knows that.
    pub generation: Option<u32>,
}

impl CommonName {
    /// Stands for whoever has this name.
    #[must_use]
    pub fn any(name: Arc<str>) -> Self {
        CommonName { name, generation: None }
    }

    /// The client's identity in its requests.
    #[must_use]
    pub fn identity(&self) -> Identity {
        let proved_at = AuthRevision::of_certificate(self.generation);
        Identity::User { name: self.name.clone(), proved_at }
    }
}
