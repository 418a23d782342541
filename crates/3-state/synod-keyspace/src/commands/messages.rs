//! Publishing, and what is subscribed to on all nodes together.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_resp::limits::{MAX_KEY_BYTES, MAX_READ_BYTES};
use synod_resp::partition::Topic;
use synod_resp::{Reply, glob};

use super::{Args, Family};
use crate::db::Db;
use crate::fail::Result;
use crate::post::Publication;
use crate::store::ELEMENT_COST;

pub(super) const COMMANDS: Family = &[
    ("publish", |db, args| publish(db, args, false)),
    ("spublish", |db, args| publish(db, args, true)),
    ("pubsub|channels", |db, args| names(db, args, Topic::Channel).map(Reply::array)),
    ("pubsub|shardchannels", |db, args| names(db, args, Topic::Shard).map(Reply::array)),
    ("pubsub|numpat", |db, args| Ok(names(db, args, Topic::Pattern)?.len().into())),
    ("pubsub|numsub", |db, args| Ok(subscribers(db, args, Topic::Channel))),
    ("pubsub|shardnumsub", |db, args| Ok(subscribers(db, args, Topic::Shard))),
];

fn publish(db: &mut Db, args: &mut Args<'_>, is_shard: bool) -> Result<Reply> {
    let (channel, text) = (args.word()?.clone(), args.word()?.clone());
    if channel.len() > MAX_KEY_BYTES {
        return Err(format!("ERR channel name exceeds the limit of {MAX_KEY_BYTES} bytes").into());
    }
    db.spend(ELEMENT_COST + channel.len() + text.len())?;
    let mut steps = 0;
    for pattern in db.post.patterns() {
        steps += STEP_COST * glob::judge(pattern, &channel).1;
        if steps > MAX_READ_BYTES {
            break;
        }
    }
    db.spend(steps)?;
    let publication = Publication { is_shard, channel, text };
    let receivers = db.post.receivers(&publication);
    db.published.push(publication);
    Ok(receivers.into())
}

fn names(db: &Db, args: &mut Args<'_>, kind: fn(Bytes) -> Topic) -> Result<BTreeSet<Bytes>> {
    let pattern = args.word().map_or(&b"*"[..], |word| word);
    args.end()?;
    let own = db.post.topics().filter(|topic| **topic == kind(topic.name().clone()));
    Ok(own.map(Topic::name).filter(|name| glob::matches(pattern, name)).cloned().collect())
}

fn subscribers(db: &Db, args: &Args<'_>, kind: fn(Bytes) -> Topic) -> Reply {
    let pair =
        |name: &Bytes| [name.clone().into(), db.post.subscribers(&kind(name.clone())).into()];
    Reply::Array(args.rest.iter().flat_map(pair).collect())
}

/// Of matching a pattern, which is done again for counting and for delivering.
const STEP_COST: usize = 16;
