//! `synod mesh grant`: the permissions that a service's proxy needs.

use clap::Args;
use synod_base::teams;
use synod_registry::keys;
use synod_routing::mesh::names;
use synod_routing::mesh::rules::POLICY_PREFIX;

use crate::cli::Outcome;
use crate::cli::auth::grant_prefixes;
use crate::cli::connect::Cluster;

/// Give a role the rights to get a service's identity and to run its proxy
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod mesh grant api
  synod users create api --role api")]
pub(super) struct Grant {
    /// Service name
    #[arg(value_parser = names::parse)]
    service: String,
    /// Role that gets the rights; it is created if necessary [default: the service's name]
    #[arg(long)]
    role: Option<String>,
    /// Also let the role allow and deny calls to this service
    #[arg(long)]
    rules: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl Grant {
    pub async fn run(self) -> Outcome {
        let service = &self.service;
        let role = self.role.as_ref().unwrap_or(service);
        // Proxies of 0.4.0 need the prefix of all routers. With it, a team could end the drains of others.
        let is_for_team =
            role.starts_with(teams::ROLE_PREFIX) || teams::owner(service.as_bytes()).is_some();
        let routers =
            if is_for_team { keys::proxy_routers(service) } else { "synod/routers//".to_owned() };
        let readable = vec![
            POLICY_PREFIX.to_owned(),
            "synod/services/".to_owned(),
            format!("synod/routers/{service}/"),
        ];
        let mut writable = vec![
            format!("synod/services/{service}/"),
            format!("synod/mesh/live/{service}/"),
            routers,
        ];
        writable.extend(self.rules.then(|| format!("{POLICY_PREFIX}rules/{service}/")));
        grant_prefixes(&self.cluster, role, readable, writable).await
    }
}
