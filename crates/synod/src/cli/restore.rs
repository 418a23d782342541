//! `synod restore`: a new cluster out of a snapshot, Synod's or an etcd's.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use synod::ConsensusProtocol;
use synod::server::{
    Bump, DEFAULT_CLUSTER_TOKEN, HashCheck, RestoreOptions, ServerOptions, restore_with,
};
use synod_server::flags::{DEFAULT_DATA, DEFAULT_NAME, DEFAULT_PEER};

use super::consensus::protocol_parser;
use super::failure::Failure;
use super::output::{count, counted};
use super::server::start_log;
use super::{Outcome, parse};

/// Create the data directory for a member of a new cluster from a Synod or etcd snapshot
#[derive(Args, Debug)]
#[command(
    after_help = "Restores keys, revisions, history and leases; lease TTLs start over. For a cluster with
several members, run this once per member with the same snapshot file. For tables and Redis keys,
see `synod backups`.

Examples:
  synod restore backup.db --data new       then: synod server --data new
  synod restore default.etcd/member/snap/db --skip-hash-check --data new
  synod restore backup.db --data new1 --name n1 \\
    --initial-cluster n1=10.0.0.1:2380,n2=10.0.0.2:2380,n3=10.0.0.3:2380"
)]
pub struct Restore {
    /// File from `synod snapshots create` or `etcdctl snapshot save`, or the database of a stopped etcd
    #[arg(value_name = "SNAPSHOT")]
    snapshot: PathBuf,
    #[command(flatten)]
    member: MemberFlags,
    /// Consensus protocol of the new cluster; give all members the same
    #[arg(long, value_name = "PROTOCOL", default_value_t, value_parser = protocol_parser())]
    consensus: ConsensusProtocol,
    /// Increase the revision by this amount, so that clients of the old cluster never see it decrease
    #[arg(long, value_name = "N", requires = "mark_compacted",
        value_parser = clap::value_parser!(u64).range(1..))]
    bump_revision: Option<u64>,
    /// Mark all history before the bumped revision as compacted, so that watchers resynchronize
    #[arg(long, requires = "bump_revision")]
    mark_compacted: bool,
    /// Accept a file whose checksum is missing or wrong
    #[arg(long)]
    skip_hash_check: bool,
    /// Do not restore users and roles; every client will have read and write access
    #[arg(long)]
    without_auth: bool,
}

/// The member for which a data directory is restored.
#[derive(Args, Debug)]
pub struct MemberFlags {
    /// Data directory to create; it must be empty or not exist
    #[arg(long, value_name = "DIR", alias = "data-dir", default_value = DEFAULT_DATA)]
    pub data: PathBuf,
    /// Name that the member will be started with
    #[arg(long, default_value = DEFAULT_NAME)]
    name: String,
    /// All members of the new cluster [default: only this member]
    #[arg(long, value_name = "NAME=HOST:PORT,..")]
    initial_cluster: Option<String>,
    /// Cluster token that the member will be started with
    #[arg(long, value_name = "TOKEN", default_value = DEFAULT_CLUSTER_TOKEN)]
    initial_cluster_token: String,
    /// Peer addresses to advertise [default: from --initial-cluster, otherwise 127.0.0.1:2380]
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',')]
    initial_advertise_peer_urls: Vec<String>,
}

impl MemberFlags {
    pub fn options(&self) -> Result<ServerOptions, Failure> {
        let mut member = ServerOptions::new(&self.data, &self.name);
        member.cluster_token = self.initial_cluster_token.clone();
        member.advertise_peer = self.initial_advertise_peer_urls.clone();
        match &self.initial_cluster {
            Some(cluster) => {
                member.initial_cluster =
                    parse::initial_cluster(cluster).map_err(Failure::WrongUse)?;
            }
            None if member.advertise_peer.is_empty() => {
                member.advertise_peer = vec![DEFAULT_PEER.to_owned()];
            }
            None => {}
        }
        Ok(member)
    }
}

impl Restore {
    pub fn run(self) -> Outcome {
        let member = self.member.options()?;
        // For warnings about what is left out.
        start_log();
        let options = RestoreOptions {
            snapshot: self.snapshot,
            check: if self.skip_hash_check { HashCheck::Skipped } else { HashCheck::Demanded },
            bump: Bump(self.bump_revision.unwrap_or(0)),
            without_auth: self.without_auth,
            member,
        };
        let restored = restore_with(options, self.consensus)?;
        let mut out = std::io::stdout().lock();
        if restored.unleased_keys > 0 {
            let keys = count(restored.unleased_keys);
            eprintln!(
                "synod: keys restored without a lease because their lease is missing from the \
                 snapshot: {keys}"
            );
        }
        writeln!(
            out,
            "restored revision {} to {}: {}, {}",
            restored.revision,
            self.member.data.display(),
            counted(restored.events, "event"),
            counted(restored.leases, "lease")
        )?;
        Ok(())
    }
}
