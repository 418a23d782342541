//! [`EndpointSecurity`]: how a named endpoint identifies its clients, where that differs from its port.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_net::tls::Acceptor;

use crate::{Context, Endpoint};

/// The default changes nothing.
#[derive(Clone, Default)]
pub struct EndpointSecurity {
    /// It requires a client certificate.
    pub certifying: Option<Acceptor>,
    /// A client without a certificate is treated as if it had one for this user.
    pub user: Option<Arc<str>>,
}

impl EndpointSecurity {
    /// Takes the acceptor that the port would use for a socket, which is `None` without TLS.
    pub fn acceptor(&self, of_port: Option<Acceptor>) -> Option<Acceptor> {
        of_port.map(|of_port| self.certifying.clone().unwrap_or(of_port))
    }
}

impl Context {
    /// The server puts these into [`Context::extensions`], by name.
    #[doc(hidden)]
    pub fn security_of(&self, endpoint: &Endpoint) -> std::io::Result<EndpointSecurity> {
        let Some(name) = &endpoint.name else { return Ok(EndpointSecurity::default()) };
        let mut by_name: BTreeMap<String, EndpointSecurity> = self.extensions().get()?;
        Ok(by_name.remove(name).unwrap_or_default())
    }
}
