//! The flags of a process with an identity, and `synod mesh identity`, which writes one to files.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use synod_gateway::{Credentials, Member, MemberOptions};
use synod_net::supervisor::Supervisor;
use synod_routing::key_api::IDENTITY_TTL_SECONDS;
use synod_routing::mesh::names;
use synod_routing::mesh::rules::POLICY_PREFIX;
use tempfile::NamedTempFile;

use crate::cli::admin_api::Api;
use crate::cli::connect::Cluster;
use crate::cli::dates::Date;
use crate::cli::failure::Failure;
use crate::cli::key_service::Nodes;
use crate::cli::output::plain;
use crate::cli::server::start_log;
use crate::cli::signals::StopSignals;
use crate::cli::{Outcome, parse};

#[derive(Args, Debug)]
pub struct IdentityFlags {
    /// Lifetime of each mesh certificate; it is renewed after a third of that
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = lifetime)]
    identity_ttl: Duration,
}

/// Write a service's identity to files, for a program that speaks TLS itself
///
/// identity.pem has the certificates and the private key, and roots.pem the roots to trust. Each is replaced
/// atomically.
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  synod mesh identity web /run/web --renew")]
pub(super) struct WriteFiles {
    /// Service name
    #[arg(value_parser = names::parse)]
    service: String,
    /// Directory for the files
    directory: PathBuf,
    /// Keep running, and replace the files before they expire
    #[arg(long)]
    renew: bool,
    #[command(flatten)]
    identity: IdentityFlags,
    #[command(flatten)]
    cluster: Cluster,
}

impl IdentityFlags {
    pub fn options(&self, service: &str, cluster: &Cluster) -> Result<MemberOptions, Failure> {
        let api = Api::new(cluster)?;
        let shares = api.endpoints.chunks(api.endpoints.len().div_ceil(MAX_FOLLOWED_NODES));
        let nodes = shares.map(|share| cluster.connect_to(share)).collect::<Result<_, _>>()?;
        let needed_rights = format!(
            "write permission on the prefix synod/services/{service}/, and read permission on {POLICY_PREFIX} \
             (see `synod mesh grant`)"
        );
        let keys = Box::new(Nodes { api, needed_rights });
        Ok(MemberOptions {
            service: service.to_owned(),
            identity_ttl: self.identity_ttl,
            keys,
            nodes,
        })
    }
}

impl WriteFiles {
    pub async fn run(self) -> Outcome {
        let options = self.identity.options(&self.service, &self.cluster)?;
        if !self.renew {
            return self.write(&Credentials::request(&options).await?);
        }
        start_log();
        let supervisor = Supervisor::default();
        let _entered = supervisor.enter();
        let member = Member::join(options).await?;
        let (mut renewals, mut stop) = (member.renewals(), StopSignals::listen()?);
        loop {
            self.write(&member.credentials())?;
            tokio::select! {
                _ = renewals.changed() => {}
                () = stop.next() => return Ok(()),
                _ = supervisor.run() => return Err(Failure::Code(1)),
            }
        }
    }

    /// The key shares a file with its certificate, so that the two are replaced together.
    fn write(&self, Credentials { issued, key, expires_at, .. }: &Credentials) -> Outcome {
        self.replace("roots.pem", &issued.roots, 0o644)
            .and_then(|()| self.replace("identity.pem", &format!("{}{key}", issued.chain), 0o600))
            .map_err(|error| {
                Failure::Failed(format!("cannot write to {}: {error}", self.directory.display()))
            })?;
        let id = plain(&names::spiffe_id(&issued.trust_domain, &self.service));
        Ok(writeln!(io::stdout(), "{id} until {}", Date::of(*expires_at).for_listing())?)
    }

    fn replace(&self, name: &str, text: &str, mode: u32) -> io::Result<()> {
        fs::create_dir_all(&self.directory)?;
        let mut file = NamedTempFile::new_in(&self.directory)?;
        file.write_all(text.as_bytes())?;
        file.as_file().set_permissions(Permissions::from_mode(mode))?;
        file.as_file().sync_all()?;
        file.persist(self.directory.join(name))?;
        Ok(())
    }
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let ttl = parse::duration(text)?;
    IDENTITY_TTL_SECONDS
        .contains(&ttl.as_secs())
        .then_some(ttl)
        .ok_or_else(|| "expected 5s to 24h".into())
}

const MAX_FOLLOWED_NODES: usize = 5;
