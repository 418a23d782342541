//! `synod mesh`: runs a proxy, and manages rules, identities and roots.

mod grant;
mod identity;
mod proxy;
mod roots;
mod rules;

use clap::{Args, Subcommand};
use synod_routing::mesh::names;

use super::Outcome;
use super::connect::{Cluster, block_on};
pub use identity::IdentityFlags;

/// Connect services with mutual TLS, and say who may call whom
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod mesh proxy api --app 127.0.0.1:8000
  synod mesh proxy web --upstream api=127.0.0.1:9001
  synod mesh allow web api           then: curl 127.0.0.1:9001")]
pub struct Mesh {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    Proxy(Box<proxy::Proxy>),
    /// Let one service call another
    #[command(after_help = "Example:\n  synod mesh allow web api")]
    Allow(rules::Pair),
    /// Stop one service from calling another, and close its open connections
    #[command(after_help = "Example:\n  synod mesh deny web api")]
    Deny(rules::Pair),
    /// List and delete the rules that allow and deny calls
    #[command(subcommand, after_help = "Example:\n  synod mesh rules list")]
    Rules(rules::Action),
    Grant(grant::Grant),
    Identity(identity::WriteFiles),
    /// Choose the trust domain before the first identity is issued; without this, it is synod.internal
    #[command(after_help = "Example:\n  synod mesh init prod.example.com")]
    Init {
        /// First part of all SPIFFE IDs
        #[arg(value_parser = names::parse)]
        trust_domain: String,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Replace the root; the old one retires when its identities have expired
    #[command(after_help = "Example:\n  synod mesh rotate")]
    Rotate {
        /// Distrust all earlier roots and identities now; calls fail until both proxies have renewed
        #[arg(long)]
        revoke: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Show the roots and the running proxies
    #[command(after_help = "Example:\n  synod mesh status")]
    Status {
        /// Print a JSON object, with the roots' certificates
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
}

impl Mesh {
    pub fn run(self) -> Outcome {
        match self.action {
            Action::Proxy(proxy) => proxy.run(),
            Action::Allow(pair) => block_on(pair.set(true)),
            Action::Deny(pair) => block_on(pair.set(false)),
            Action::Rules(action) => block_on(action.run()),
            Action::Grant(grant) => block_on(grant.run()),
            Action::Identity(files) => block_on(files.run()),
            Action::Init { trust_domain, cluster } => {
                block_on(roots::init(&cluster, &trust_domain))
            }
            Action::Rotate { revoke, cluster } => block_on(roots::rotate(&cluster, revoke)),
            Action::Status { json, cluster } => block_on(roots::status(&cluster, json)),
        }
    }
}
