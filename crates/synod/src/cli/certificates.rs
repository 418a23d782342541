//! `synod certificates`: users' certificates from the authority of a cluster with `--secure`.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::admin_api::{Api, Resource};
use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::{Outcome, parse};

/// Issue client certificates from the cluster's own authority
#[derive(Args, Debug)]
#[command(after_help = EXAMPLE)]
pub struct Certificates {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Write a certificate that logs in as a user, and its key, to one file
    #[command(after_help = EXAMPLE)]
    Create {
        /// User that the certificate identifies
        #[arg(value_name = "USER")]
        owner: String,
        /// File to create; it must not exist
        file: PathBuf,
        /// How long the certificate is valid
        #[arg(long, value_name = "DURATION", default_value = "365d")]
        #[arg(value_parser = parse::seconds::<u64>)]
        ttl: u64,
        /// Also let `synod worker` serve its results with it
        #[arg(long)]
        worker: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
}

impl Certificates {
    pub fn run(self) -> Outcome {
        let Command::Create { owner, file, ttl, worker, cluster } = self.command;
        let request = json!({ "user": owner, "worker": worker, "ttl_seconds": ttl });
        let issued: Value =
            block_on(async { Api::new(&cluster)?.apply(&CERTIFICATES, request).await })?;
        let pem = ["certificate", "key"].map(|part| issued[part].as_str().unwrap_or_default());
        let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&file);
        created.and_then(|mut created| created.write_all(pem.concat().as_bytes())).map_err(
            |error| Failure::Failed(format!("cannot write {}: {error}", file.display())),
        )?;
        Ok(writeln!(std::io::stdout(), "wrote the certificate and its key to {}", file.display())?)
    }
}

const EXAMPLE: &str = "Example:\n  synod certificates create ann ann.pem --ttl 30d";

const CERTIFICATES: Resource = Resource {
    path: "/synod/v1/certificates",
    read_key: "",
    status_command: "synod status",
    change_timeout: Duration::ZERO,
};
