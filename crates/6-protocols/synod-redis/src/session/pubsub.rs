//! `PUBSUB` in cluster mode. Cluster clients add up the replies of all nodes, so each node reports
//! only its own subscribers. In the other modes a partition reports those of all nodes.

use bytes::Bytes;
use synod_resp::commands::Spec;
use synod_resp::partition::Topic;
use synod_resp::{Reply, glob};

use super::{SYNTAX, Session};
use crate::RedisMode;
use crate::partition_client::CommandError;

impl Session<'_> {
    pub(super) fn is_local_pubsub(&self, spec: &Spec) -> bool {
        self.mode == RedisMode::Cluster && spec.name.starts_with("pubsub|")
    }

    pub(super) fn local_pubsub(&self, sub: &str, args: &[Bytes]) -> Result<Reply, CommandError> {
        let subscriptions = &self.service.subscriptions;
        let kind: fn(Bytes) -> Topic = match sub {
            "numpat" => return Ok(subscriptions.names(Topic::Pattern).len().into()),
            "shardchannels" | "shardnumsub" => Topic::Shard,
            _ => Topic::Channel,
        };
        if sub.ends_with("numsub") {
            let pair = |name: &Bytes| {
                [Reply::from(name.clone()), subscriptions.subscribers(&kind(name.clone())).into()]
            };
            return Ok(Reply::array(args.iter().flat_map(pair)));
        }
        let pattern = match args {
            [] => &b"*"[..],
            [pattern] => &pattern[..],
            _ => return Err(SYNTAX.into()),
        };
        Ok(Reply::array(
            subscriptions.names(kind).into_iter().filter(|name| glob::matches(pattern, name)),
        ))
    }
}
