//! [`Witnesses`]: shows that Synod has lost nothing since `synod move back` copied from it.
//!
//! A cluster that was restored or emptied keeps its addresses and member IDs, but all of its nodes have
//! restarted. The copier therefore loads a script for each running node, whose text has the node's `run_id`
//! and the name of the Redis. A cluster that has the script of a node that still runs has only changed its
//! leader. Unlike a key, a script is not copied, and it outlives the copier.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_resp::Reply;

use super::changes::Epoch;
use super::synod_port::Synod;
use super::{checked, field, items, message, text, warn};
use crate::cli::Failure;
use crate::cli::import::Connection;

/// How often to record the nodes, which restart one at a time in an upgrade.
pub const INTERVAL: Duration = Duration::from_secs(10);

pub struct Witnesses {
    synod: Synod,
    /// A node counts only if it has this leader, because it may otherwise belong to another cluster.
    epoch: Epoch,
    redis: String,
    warnings: BTreeSet<String>,
}

impl Witnesses {
    pub fn new(synod: &Synod, epoch: &Epoch, redis: &str) -> Witnesses {
        let (synod, epoch) = (synod.for_background(), epoch.clone());
        Witnesses { synod, epoch, redis: redis.into(), warnings: BTreeSet::new() }
    }

    /// Records that Redis has a copy of the data of the nodes that run now.
    pub fn record(&mut self) {
        self.on_nodes(|node, script| checked(node, &["SCRIPT", "LOAD", script]));
    }

    /// Whether a node that was recorded still runs.
    pub fn exist(&mut self) -> bool {
        let replies = self.on_nodes(|node, script| {
            let sha = checked(node, &["EVAL", "return redis.sha1hex(ARGV[1])", "0", script])?;
            checked(node, &["SCRIPT", "EXISTS", &text(&sha)])
        });
        replies.iter().any(|reply| items(reply) == [Reply::Int(1)])
    }

    /// Passes each node its script, and returns the replies. A node that fails is no witness.
    fn on_nodes(
        &mut self,
        ask: impl Fn(&mut Connection, &str) -> Result<Reply, Failure>,
    ) -> Vec<Reply> {
        let mut replies = Vec::new();
        for node in self.synod.connect_to_all() {
            let reply = node.and_then(|mut node| {
                self.epoch.confirm(&mut node)??;
                let info = text(&checked(&mut node, &["INFO", "server"])?);
                let run = field(&info, "run_id");
                ask(&mut node, &format!("-- synod move back {} {run}", self.redis))
            });
            match reply.map_err(message) {
                Ok(reply) => replies.push(reply),
                Err(why) if self.warnings.contains(&why) => {}
                Err(why) => {
                    warn(format!("{why}; continuing without this node"));
                    self.warnings.insert(why);
                }
            }
        }
        replies
    }
}
