//! `SYNOD.…`: the locks, counters, ids and queues of the SDK, on the user's behalf, by the code that offers
//! them over HTTP (`synod_protocol::objects`).

use std::time::Duration;

use bytes::Bytes;
use synod_base::{LeaseId, Revision};
use synod_client::counter::Counter;
use synod_client::{Consistency, Embedded, Kv, OwnershipError, Session};
use synod_node::Identity;
use synod_protocol::objects::IdKind;
use synod_protocol::objects::locks::{self, Wish};
use synod_resp::Reply;
use synod_state::kv::{KeyRange, KeyValue, RangeRequest};
use synod_tasks::{NewTask, Queue};

use super::Door;
use super::words::{Answer, Words, failed, maybe_done, nothing_done, syntax};

pub(super) async fn run(
    door: &Door,
    who: &Identity,
    command: &str,
    mut words: Words<'_>,
) -> Answer {
    let kv = &Embedded::new(door.node.on_behalf_of(who.clone()));
    let counter = |name| door.objects.counters.of(who, kv, name);
    let queue = |name: &str| Queue::new(kv, name).map_err(nothing_done);
    match command {
        "synod.lock" => lock(kv, words).await,
        "synod.renew" => renew(kv, words).await,
        "synod.unlock" => unlock(kv, words).await,
        "synod.id" => ids(door, words).await,
        "synod.counter" => {
            let counter = Counter::new(kv, words.text()?.to_owned());
            Ok(counter.value().await.map_err(nothing_done)?.into())
        }
        "synod.add" => add(&counter(words.text()?), words).await,
        "synod.replace" => {
            let (name, expected, number) = (words.text()?, words.number()?, words.number()?);
            Ok(counter(name).replace(expected, number).await.map_err(failed)?.into())
        }
        "synod.submit" => submit(&queue(words.text()?)?, words).await,
        "synod.take" => take(&queue(words.text()?)?, words.seconds()?).await,
        "synod.done" | "synod.fail" => end(&queue(words.text()?)?, words).await,
        "synod.queue" => counts(&queue(words.text()?)?).await,
        _ => Err(Reply::error(format!("ERR unknown command '{command}'"))),
    }
}

async fn lock(kv: &Embedded, mut words: Words<'_>) -> Answer {
    let name = words.bytes()?;
    let mut wish = Wish { ttl: words.seconds()?, ..Wish::default() };
    while let Some(option) = words.option() {
        match option.as_str() {
            "wait" => wish.wait = words.number()?,
            "shared" if wish.permits.is_none() => wish.shared = true,
            "permits" if !wish.shared => wish.permits = Some(words.number()?),
            "take" if wish.permits.is_some() => wish.take = words.number()?,
            _ => return Err(syntax()),
        }
    }
    let session = Session::open(kv, wish.ttl).await.map_err(nothing_done)?;
    let held = locks::hold(kv, session, name, &wish).await.map_err(maybe_done)?;
    Ok(held.filter(|(_, ttl)| *ttl > 0).map(|(held, _)| held.revision.0).into())
}

async fn renew(kv: &Embedded, mut words: Words<'_>) -> Answer {
    let Some(held) = holder(kv, words.bytes()?, words.number()?).await? else {
        return Ok(Reply::Int(0));
    };
    let (_, ttl) = kv.lease_keep_alive(held.lease).await.map_err(failed)?;
    Ok(ttl.max(0).into())
}

async fn unlock(kv: &Embedded, mut words: Words<'_>) -> Answer {
    let Some(held) = holder(kv, words.bytes()?, words.number()?).await? else {
        return Ok(false.into());
    };
    match locks::give_back(kv, &held.key, held.create_revision, held.lease).await {
        Err(OwnershipError::Client(error)) => Err(failed(error)),
        released => Ok(released.is_ok().into()),
    }
}

/// The key in a lock's line that has this token.
async fn holder(kv: &Embedded, name: &Bytes, token: i64) -> Answer<Option<KeyValue>> {
    // To a range these would be no bounds.
    if token < 1 {
        return Ok(None);
    }
    let line = [&name[..], b"/"].concat();
    let request = RangeRequest {
        range: KeyRange::prefix(line.clone()),
        min_create_revision: Revision(token),
        max_create_revision: Revision(token),
        ..RangeRequest::default()
    };
    let (_, found) = kv.range(request, Consistency::Linearizable).await.map_err(nothing_done)?;
    let is_of_line =
        |pair: &KeyValue| pair.key == [&line, pair.lease.to_string().as_bytes()].concat();
    Ok(found.kvs.into_iter().find(is_of_line))
}

async fn ids(door: &Door, mut words: Words<'_>) -> Answer {
    let (mut kind, mut count) = (IdKind::default(), None);
    while let Some(option) = words.option() {
        match option.as_str() {
            "sonyflake" => kind = IdKind::Sonyflake,
            "snowflake" => kind = IdKind::Snowflake,
            "uuid" => kind = IdKind::Uuid,
            "count" => count = Some(words.number()?),
            _ => return Err(syntax()),
        }
    }
    let mut ids =
        door.objects.ids.generate(kind, count.unwrap_or(1)).await.map_err(nothing_done)?;
    Ok(if count.is_some() { Reply::array(ids) } else { ids.pop().into() })
}

async fn add(counter: &Counter<Embedded>, mut words: Words<'_>) -> Answer {
    let delta = words.number()?;
    let (mut least, mut most, mut once) = (i64::MIN, i64::MAX, None);
    while let Some(option) = words.option() {
        match option.as_str() {
            "min" => least = words.number()?,
            "max" => most = words.number()?,
            "once" => once = Some(words.text()?),
            _ => return Err(syntax()),
        }
    }
    match (once, least, most) {
        (None, ..) => Ok(counter.add_within(delta, least..=most).await.map_err(failed)?.into()),
        (Some(request), i64::MIN, i64::MAX) => {
            Ok(counter.add_once(request, delta).await.map_err(maybe_done)?.into())
        }
        _ => Err(Reply::error("ERR ONCE cannot be combined with MIN or MAX")),
    }
}

async fn submit(queue: &Queue<Embedded>, mut words: Words<'_>) -> Answer {
    let mut task = NewTask::new(words.text()?.to_owned());
    while let Some(option) = words.option() {
        match option.as_str() {
            "id" => task.id = Some(words.text()?.to_owned()),
            "delay" => task.delay = Duration::from_secs(words.number::<u32>()?.into()),
            "priority" => task.priority = words.number()?,
            "attempts" => task.attempts = words.number()?,
            "after" => task.after.push(words.text()?.to_owned()),
            _ => return Err(syntax()),
        }
    }
    Ok(queue.submit(task).await.map_err(maybe_done)?.into())
}

async fn take(queue: &Queue<Embedded>, seconds: i64) -> Answer {
    let Some(taken) = queue.take(seconds).await.map_err(maybe_done)? else {
        return Ok(Reply::NilArray);
    };
    let (task, lease) = (taken.task, taken.lease.to_string());
    Ok(Reply::Array(vec![task.id.into(), task.payload.into(), lease.into(), task.begun.into()]))
}

async fn end(queue: &Queue<Embedded>, mut words: Words<'_>) -> Answer {
    let id = words.text()?;
    let lease = LeaseId(i64::from_str_radix(words.text()?, 16).map_err(|_| syntax())?);
    let outcome = if words.0.is_empty() { Ok(()) } else { Err(words.text()?.to_owned()) };
    Ok(queue.end(id, lease, outcome).await.map_err(maybe_done)?.into())
}

/// By the names that they have over HTTP.
async fn counts(queue: &Queue<Embedded>) -> Answer {
    let counts = serde_json::json!(queue.counts().await.map_err(nothing_done)?);
    let counts = counts.as_object().into_iter().flatten();
    Ok(Reply::Map(counts.map(|(name, count)| (Reply::bulk(name), count.as_i64().into())).collect()))
}
