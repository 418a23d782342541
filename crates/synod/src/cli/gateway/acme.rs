//! The gateway's flags for automatic certificates, and `synod gateway certificates`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use hyper::Uri;
use rustls::pki_types::DnsName;
use serde_json::json;
use synod_gateway::{Acme, AcmeOptions, CertificateStatus};
use synod_net::tls::client_tls;
use synod_routing::key_api::ACME_PREFIX;

use super::serve::failed;
use crate::cli::Outcome;
use crate::cli::admin_api::Api;
use crate::cli::connect::Cluster;
use crate::cli::dates::Date;
use crate::cli::failure::Failure;
use crate::cli::key_service::Nodes;
use crate::cli::output::{plain, print_objects, print_table};
use crate::cli::partitions::heading;

#[derive(Args, Debug)]
pub(super) struct AcmeFlags {
    /// Get certificates from the CA with this ACME directory; one --listen address must start with http://
    #[arg(long, value_name = "URL", value_parser = directory)]
    #[arg(requires_all = ["acme_domains", "acme_accept_terms"])]
    acme_directory: Option<String>,
    /// Host names to get a certificate for
    #[arg(long, value_delimiter = ',', value_name = "NAME,..", value_parser = domain)]
    #[arg(requires = "acme_directory")]
    acme_domains: Vec<String>,
    /// Accept the CA's terms of service
    #[arg(long, requires = "acme_directory")]
    acme_accept_terms: bool,
    /// Contact address for a new account at the CA
    #[arg(long, value_name = "ADDRESS", requires = "acme_directory")]
    acme_email: Option<String>,
    /// CAs that sign the certificate of the ACME server itself [default: the system's]
    #[arg(long, value_name = "FILE", requires = "acme_directory")]
    pub acme_cacert: Option<PathBuf>,
}

impl AcmeFlags {
    pub fn is_on(&self) -> bool {
        self.acme_directory.is_some()
    }

    pub async fn open(&self, cluster: &Cluster) -> Result<Option<Arc<Acme>>, Failure> {
        let Some(directory) = self.acme_directory.clone() else { return Ok(None) };
        let needed_rights = format!("write permission on the prefix {ACME_PREFIX}");
        let options = AcmeOptions {
            directory,
            domains: self.acme_domains.clone(),
            email: self.acme_email.clone(),
            tls: client_tls(self.acme_cacert.clone(), None).map_err(failed)?,
            keys: Box::new(Nodes { api: Api::new(cluster)?, needed_rights }),
            kv: cluster.connect()?,
        };
        Ok(Some(Acme::open(options).await?))
    }
}

pub(super) async fn list(cluster: &Cluster, json: bool) -> Outcome {
    let all = CertificateStatus::list(&cluster.connect()?).await?;
    if json {
        return print_objects(all.iter().map(|status| json!(status)));
    }
    let date = |ms| Date::of(Duration::from_millis(ms)).for_listing();
    let mut rows = heading("DOMAIN DIRECTORY EXPIRES STATE");
    for status in all {
        let state = match status.error {
            Some(error) => format!("{}; next attempt {}", plain(&error), date(status.retry_ms)),
            None if status.failures > 0 => "ordering".into(),
            None => "issued".into(),
        };
        let expires = status.expires_ms.map_or_else(|| "-".into(), date);
        rows.push(vec![plain(&status.domain), plain(&status.directory), expires, state]);
    }
    Ok(print_table(&mut std::io::stdout(), &rows)?)
}

fn directory(text: &str) -> Result<String, &'static str> {
    let is_https = text.parse::<Uri>().is_ok_and(|url| url.scheme_str() == Some("https"));
    is_https.then(|| text.to_owned()).ok_or("expected a URL that starts with https://")
}

fn domain(text: &str) -> Result<String, &'static str> {
    let name = text.trim().trim_end_matches('.').to_ascii_lowercase();
    match DnsName::try_from(name.as_str()) {
        Ok(_) => Ok(name),
        Err(_) => Err("expected an ASCII host name without a scheme, port or wildcard"),
    }
}
