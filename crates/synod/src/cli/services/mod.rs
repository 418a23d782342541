//! `synod services`: the registry, for people and scripts.

mod list;
mod register;

use std::time::Duration;

use clap::{Args, Subcommand};
use synod::client::Remote;
use synod::kv::KeyRange;
use synod::registry::{CheckResult, Registry, RegistryError, Status, View};
use synod::server::Probes;
use synod_registry::keys;

use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::{Outcome, output, parse, teams};

/// Register, discover and drain service instances
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod services register web 127.0.0.1:8080 --id web-1 --http /health
  synod services list
  synod services watch web --json
  synod services drain web-1 --wait && systemctl restart web && synod services resume web-1")]
pub struct Services {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Register an instance, or replace the instance with the same ID
    Register(Box<register::Register>),
    /// List instances and their health
    #[command(after_help = "Example:\n  synod services list web --healthy")]
    List(list::InstanceFilter),
    /// List instances, then print each change
    #[command(after_help = "Example:\n  synod services watch web --json")]
    Watch(list::InstanceFilter),
    /// Stop routing new requests to an instance
    #[command(after_help = "Example:\n  synod services drain web-1 --wait=30s --reason upgrade")]
    Drain {
        /// Wait until no client routes to the instance; fail if that takes longer than this
        #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "5m")]
        wait: Option<Duration>,
        /// Reason for the drain, shown in listings
        #[arg(long, default_value = "")]
        reason: String,
        #[command(flatten)]
        which: InstanceArgs,
    },
    /// Resume routing requests to a drained instance
    #[command(after_help = "Example:\n  synod services resume web-1")]
    Resume(InstanceArgs),
    /// Remove an instance immediately
    #[command(after_help = "Example:\n  synod services deregister web-1")]
    Deregister(InstanceArgs),
    /// Report the health of an instance that was registered with --ttl
    #[command(after_help = "Example:\n  synod services report web-1 --status warning")]
    Report {
        /// Health status
        #[arg(long, value_parser = ["passing", "warning", "critical"], default_value = "passing")]
        status: String,
        /// Output of the check, shown in listings
        #[arg(long, default_value = "")]
        output: String,
        /// ID of the check to update
        #[arg(long, default_value = "ttl")]
        check: String,
        #[command(flatten)]
        which: InstanceArgs,
    },
    /// Run the health checks of a registry stored in etcd, until Ctrl-C (Synod nodes run them
    /// automatically)
    #[command(after_help = "Example:\n  synod services check --endpoints etcd:2379")]
    Check {
        /// Run the commands of --exec checks with this process's permissions
        #[arg(long)]
        check_commands: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
}

/// One instance.
#[derive(Args, Debug)]
struct InstanceArgs {
    /// Instance ID
    id: String,
    /// Service of the instance; if omitted, all services are searched, which requires read
    /// permission on all of them, or else those of your team
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    #[command(flatten)]
    cluster: Cluster,
}

impl Services {
    pub fn run(self) -> Outcome {
        block_on(Box::pin(self.action.run()))
    }
}

impl Action {
    async fn run(self) -> Outcome {
        match self {
            Action::Register(register) => register.run().await?,
            Action::List(chosen) => chosen.list().await?,
            Action::Watch(chosen) => chosen.watch().await?,
            Action::Drain { wait, reason, which } => {
                let (registry, service) = which.find().await?;
                registry.drain(&service, &which.id, &reason).await?;
                if let Some(timeout) = wait {
                    registry.drained(&service, &which.id, timeout).await?;
                }
                let state = if wait.is_some() { "drained" } else { "is draining" };
                output::confirm(&format!("instance {} {state}", which.id));
            }
            Action::Resume(which) => {
                let (registry, service) = which.find().await?;
                registry.resume(&service, &which.id).await?;
                output::confirm(&format!("instance {} resumed", which.id));
            }
            Action::Deregister(which) => {
                let (registry, service) = which.find().await?;
                if !registry.deregister(&service, &which.id).await? {
                    return Err(RegistryError::UnknownInstance { id: which.id }.into());
                }
                output::confirm(&format!("instance {} deregistered", which.id));
            }
            Action::Report { status, output, check, which } => {
                let (registry, service) = which.find().await?;
                let well = [Status::Passing, Status::Warning];
                let status = well.into_iter().find(|one| one.as_str() == status);
                let verdict = CheckResult::new(status.unwrap_or(Status::Critical), &output);
                registry.report(&service, &which.id, &check, &verdict).await?;
            }
            Action::Check { check_commands, cluster } => {
                let registry = Registry::new(&cluster.connect()?);
                let view = registry.view().await?;
                return Err(registry.check(&view, Probes::new(check_commands)).await.into());
            }
        }
        Ok(())
    }
}

impl InstanceArgs {
    /// The registry, and the instance's service.
    async fn find(&self) -> Result<(Registry<Remote>, String), Failure> {
        let remote = self.cluster.connect()?;
        let service = match &self.service {
            Some(service) => service.clone(),
            None => {
                let view = view_of_all(&self.cluster, &remote).await?;
                service_of(&self.cluster, &view, &self.id).await?
            }
        };
        Ok((Registry::new(&remote), service))
    }
}

/// A view of all services, or of those of the user's team if the user may not read all.
async fn view_of_all(cluster: &Cluster, remote: &Remote) -> Result<View, Failure> {
    let prefix = match View::open(remote, keys::all()).await {
        Ok(view) => return Ok(view),
        Err(error) => teams::own_prefix(cluster, error).await?,
    };
    Ok(View::open(remote, KeyRange::prefix(format!("{}{prefix}", keys::SERVICES))).await?)
}

async fn service_of(cluster: &Cluster, view: &View, id: &str) -> Result<String, Failure> {
    let mut services: Vec<String> =
        view.read(|all| all.find(id).map(|listed| listed.instance.service.clone()).collect());
    if services.len() > 1 {
        for prefix in teams::preferred_prefixes(cluster, id).await? {
            if services.iter().any(|service| service.starts_with(&prefix)) {
                services.retain(|service| service.starts_with(&prefix));
            }
        }
    }
    if services.len() > 1 {
        let services = services.join(" and ");
        return Err(Failure::WrongUse(format!(
            "instance `{id}` exists in services {services}; choose one with --service"
        )));
    }
    Ok(services.pop().ok_or_else(|| RegistryError::UnknownInstance { id: id.to_owned() })?)
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Self {
        let text = output::plain(&error.to_string());
        match error {
            RegistryError::Client(error) => error.into(),
            RegistryError::Invalid { .. } => Failure::WrongUse(text),
            RegistryError::StillInUse { .. } => {
                Failure::Failed(text + "; the instance is still draining")
            }
            _ => Failure::Failed(text + "; see `synod services list`"),
        }
    }
}
