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
use synod_tasks::{NewTask, Queue, TaskFailure, TaskOptions};

use super::RedisServer;
use super::args::{Answer, Args, failed, not_applied, outcome_unknown, syntax};

pub(super) async fn run(
    server: &RedisServer,
    who: &Identity,
    command: &str,
    mut args: Args<'_>,
) -> Answer {
    let kv = &Embedded::new(server.node.on_behalf_of(who.clone()));
    let counter = |name| server.objects.counters.of(who, kv, name);
    let queue = |name: &str| {
        Queue::new(kv, name).map(|own| own.with_router(&server.tables)).map_err(not_applied)
    };
    match command {
        "synod.lock" => lock(kv, args).await,
        "synod.renew" => renew(kv, args).await,
        "synod.unlock" => unlock(kv, args).await,
        "synod.id" => ids(server, args).await,
        "synod.counter" => {
            let counter = Counter::new(kv, args.text()?.to_owned());
            Ok(counter.value().await.map_err(not_applied)?.into())
        }
        "synod.add" => add(&counter(args.text()?), args).await,
        "synod.replace" => {
            let (name, expected, number) = (args.text()?, args.number()?, args.number()?);
            Ok(counter(name).replace(expected, number).await.map_err(failed)?.into())
        }
        "synod.submit" => submit(&queue(args.text()?)?, args).await,
        "synod.take" => take(&queue(args.text()?)?, args.seconds()?).await,
        "synod.done" | "synod.fail" => end(&queue(args.text()?)?, args).await,
        "synod.queue" => counts(&queue(args.text()?)?).await,
        _ => Err(Reply::error(format!("ERR unknown command '{command}'"))),
    }
}

async fn lock(kv: &Embedded, mut args: Args<'_>) -> Answer {
    let name = args.bytes()?;
    let mut options = Wish { ttl: args.seconds()?, ..Wish::default() };
    while let Some(option) = args.option() {
        match option.as_str() {
            "wait" => options.wait = args.number()?,
            "shared" if options.permits.is_none() => options.shared = true,
            "permits" if !options.shared => options.permits = Some(args.number()?),
            "take" if options.permits.is_some() => options.take = args.number()?,
            _ => return Err(syntax()),
        }
    }
    let session = Session::open(kv, options.ttl).await.map_err(not_applied)?;
    let held = locks::hold(kv, session, name, &options).await.map_err(outcome_unknown)?;
    Ok(held.filter(|(_, ttl)| *ttl > 0).map(|(held, _)| held.revision.0).into())
}

async fn renew(kv: &Embedded, mut args: Args<'_>) -> Answer {
    let Some(held) = holder(kv, args.bytes()?, args.number()?).await? else {
        return Ok(Reply::Int(0));
    };
    let (_, ttl) = kv.lease_keep_alive(held.lease).await.map_err(failed)?;
    Ok(ttl.max(0).into())
}

async fn unlock(kv: &Embedded, mut args: Args<'_>) -> Answer {
    let Some(held) = holder(kv, args.bytes()?, args.number()?).await? else {
        return Ok(false.into());
    };
    match locks::unlock_and_revoke(kv, &held.key, held.create_revision, held.lease).await {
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
    let (_, found) = kv.range(request, Consistency::Linearizable).await.map_err(not_applied)?;
    let is_of_line =
        |pair: &KeyValue| pair.key == [&line, pair.lease.to_string().as_bytes()].concat();
    Ok(found.kvs.into_iter().find(is_of_line))
}

async fn ids(server: &RedisServer, mut args: Args<'_>) -> Answer {
    let (mut kind, mut count) = (IdKind::default(), None);
    while let Some(option) = args.option() {
        match option.as_str() {
            "sonyflake" => kind = IdKind::Sonyflake,
            "snowflake" => kind = IdKind::Snowflake,
            "uuid" => kind = IdKind::Uuid,
            "count" => count = Some(args.number()?),
            _ => return Err(syntax()),
        }
    }
    let mut ids =
        server.objects.ids.generate(kind, count.unwrap_or(1)).await.map_err(not_applied)?;
    Ok(if count.is_some() { Reply::array(ids) } else { ids.pop().into() })
}

async fn add(counter: &Counter<Embedded>, mut args: Args<'_>) -> Answer {
    let delta = args.number()?;
    let (mut least, mut most, mut once) = (i64::MIN, i64::MAX, None);
    while let Some(option) = args.option() {
        match option.as_str() {
            "min" => least = args.number()?,
            "max" => most = args.number()?,
            "once" => once = Some(args.text()?),
            _ => return Err(syntax()),
        }
    }
    let sum = match once {
        None => counter.add_within(delta, least..=most).await.map_err(failed)?,
        Some(id) => {
            counter.add_once_within(id, delta, least..=most).await.map_err(outcome_unknown)?
        }
    };
    Ok(sum.into())
}

async fn submit(queue: &Queue<Embedded>, mut args: Args<'_>) -> Answer {
    let mut task = NewTask::new(args.text()?.to_owned());
    let (mut timeout, mut reports_duplicate) = (Duration::ZERO, false);
    while let Some(option) = args.option() {
        match option.as_str() {
            "id" => task.id = Some(args.text()?.to_owned()),
            "delay" => task.delay = Duration::from_secs(args.number::<u32>()?.into()),
            "timeout" => timeout = Duration::from_secs(args.number::<u32>()?.into()),
            "nx" => reports_duplicate = true,
            "priority" => task.priority = args.number()?,
            "attempts" => task.attempts = args.number()?,
            "after" => task.after.push(args.text()?.to_owned()),
            _ => return Err(syntax()),
        }
    }
    let options = TaskOptions::default().timeout(timeout);
    let submission = queue.submit_with(task, options).await.map_err(outcome_unknown)?;
    Ok(if reports_duplicate && submission.is_duplicate { Reply::Nil } else { submission.id.into() })
}

async fn take(queue: &Queue<Embedded>, seconds: i64) -> Answer {
    let Some(taken) = queue.take(seconds).await.map_err(outcome_unknown)? else {
        return Ok(Reply::NilArray);
    };
    let (task, lease) = (taken.task, taken.lease.to_string());
    Ok(Reply::Array(vec![task.id.into(), task.payload.into(), lease.into(), task.begun.into()]))
}

async fn end(queue: &Queue<Embedded>, mut args: Args<'_>) -> Answer {
    let id = args.text()?;
    let lease = LeaseId(i64::from_str_radix(args.text()?, 16).map_err(|_| syntax())?);
    let reason = if args.0.is_empty() { None } else { Some(args.text()?) };
    let outcome = match (reason, args.option().as_deref(), args.0.is_empty()) {
        (None, ..) => Ok(String::new()),
        (Some(reason), None, _) => Err(reason.into()),
        (Some(reason), Some("noretry"), true) => Err(TaskFailure::permanent(reason)),
        _ => return Err(syntax()),
    };
    Ok(queue.end_with_failure(id, lease, outcome).await.map_err(outcome_unknown)?.into())
}

/// By the names that they have over HTTP.
async fn counts(queue: &Queue<Embedded>) -> Answer {
    let counts = serde_json::json!(queue.counts().await.map_err(not_applied)?);
    let counts = counts.as_object().into_iter().flatten();
    Ok(Reply::Map(counts.map(|(name, count)| (Reply::bulk(name), count.as_i64().into())).collect()))
}
