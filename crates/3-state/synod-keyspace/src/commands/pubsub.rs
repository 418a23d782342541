//! Publishing, and what is subscribed to on all nodes together.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_resp::limits::{MAX_KEY_BYTES, MAX_MESSAGE_BYTES};
use synod_resp::partition::Topic;
use synod_resp::{Reply, glob};

use super::admission::check_change_fits;
use super::args::{Args, Family};
use crate::db::Db;
use crate::error::Result;
use crate::pubsub::Publication;
use crate::store::{ELEMENT_COST, SCRIPT_ACCESS_FACTOR};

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
    } else if text.len() > MAX_MESSAGE_BYTES {
        return Err(format!("ERR message exceeds the limit of {MAX_MESSAGE_BYTES} bytes").into());
    }
    let mut steps = 0;
    for pattern in db.pubsub.patterns() {
        steps += STEP_COST * glob::matches_with_cost(pattern, &channel).1;
        if steps > db.settings.access_bytes {
            break;
        }
    }
    db.charge(steps)?;
    // Messages stay in memory until their script ends, so all together get the limit of one command.
    db.cost += SCRIPT_ACCESS_FACTOR * (ELEMENT_COST + channel.len() + text.len());
    db.renew_access_limit();
    let publication = Publication { is_shard, channel, text };
    let receivers = db.pubsub.receivers(&publication);
    if receivers > 0 {
        db.published_bytes += publication.channel.len() + publication.text.len();
        check_change_fits(db)?;
    }
    db.published.push(publication);
    Ok(receivers.into())
}

fn names(db: &Db, args: &mut Args<'_>, kind: fn(Bytes) -> Topic) -> Result<BTreeSet<Bytes>> {
    let pattern = args.word().map_or(&b"*"[..], |word| word);
    args.end()?;
    let own = db.pubsub.topics().filter(|topic| **topic == kind(topic.name().clone()));
    Ok(own.map(Topic::name).filter(|name| glob::matches(pattern, name)).cloned().collect())
}

fn subscribers(db: &Db, args: &Args<'_>, kind: fn(Bytes) -> Topic) -> Reply {
    let pair =
        |name: &Bytes| [name.clone().into(), db.pubsub.subscribers(&kind(name.clone())).into()];
    Reply::Array(args.rest.iter().flat_map(pair).collect())
}

/// The cost per pattern-matching step. Matching is repeated for counting and for delivery.
const STEP_COST: usize = 16;
