//! `synod move finish` for etcd: compares, stops etcd's writes, and ends following in one log entry.
//!
//! The alarm CORRUPT stops the writes. Unlike NOSPACE, it also rejects deletions and the expiry of leases. It
//! is disarmed again only if Synod certainly has not finished, so the two never both accept writes.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use prost::Message;
use synod::client::Kv;
use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::alarm_request::AlarmAction;
use synod_state::kv::follow::{FollowCommand, FollowStatus};

use super::source::{CONCURRENT_REQUESTS, Etcd, EtcdError, count_keys};
use super::target::{Synod, refused};
use super::users::Users;
use super::verify::compare;
use crate::cli::connect::block_on;
use crate::cli::moving::Finish;
use crate::cli::{Failure, Outcome, output};

pub(in crate::cli::moving) fn finish(command: &Finish) -> Outcome {
    if !(command.stop_writes || command.keep_writable || command.force) {
        let why = "pass --stop-writes to make etcd reject writes, or --keep-writable if its \
                   clients have stopped";
        return Err(Failure::WrongUse(why.into()));
    }
    let line = block_on(Box::pin(async {
        let etcd = Etcd::connect(&command.source, command.target.cluster.timeout)?;
        let synod = Synod::connect(&command.target.cluster, &etcd)?;
        if command.force {
            return Box::pin(finish_without_etcd(&synod)).await;
        }
        if synod.wait_for(etcd.header().await?).await?.position.is_finished {
            if command.stop_writes && !rejects_writes(&etcd).await? {
                return Err(Failure::Failed(format!(
                    "{ALREADY_FINISHED}, but etcd accepts writes"
                )));
            }
            return Ok(ALREADY_FINISHED.to_owned());
        }
        let users = Users::read(&etcd, &synod).await?;
        let comparison = Box::pin(compare(&etcd, &synod)).await?;
        comparison.report(false)?;
        synod.wait_for_follower().await?;
        if command.stop_writes {
            return Box::pin(stop_and_switch(&etcd, &synod, users, command.max_pause)).await;
        }
        tokio::time::sleep(QUIET_TIME).await;
        let last = Box::pin(last_entry(&etcd, &synod, users)).await?;
        if etcd.header().await?.revision.0 != comparison.revision {
            let why = "etcd is still being written to; stop its clients, or pass --stop-writes";
            return Err(Failure::Failed(why.into()));
        }
        synod.send(&last).await?;
        Ok(format!(
            "finished at revision {}. etcd still accepts writes, which Synod will not get: stop \
             etcd now, and point its clients at Synod",
            comparison.revision
        ))
    }))?;
    Ok(writeln!(std::io::stdout(), "{line}")?)
}

async fn finish_without_etcd(synod: &Synod) -> Result<String, Failure> {
    let FollowStatus { position, revision, .. } = synod.send(&FollowCommand::Status).await?;
    if position.is_finished {
        return Ok(ALREADY_FINISHED.into());
    }
    if position.partial.is_some() {
        return Err(Failure::Failed("the copy is incomplete; restore a backup of etcd".into()));
    }
    synod.send(&FollowCommand::Finish { revision, leases: BTreeMap::new(), users: vec![] }).await?;
    for id in synod.remote.lease_list().await?.1 {
        if synod.remote.lease_time_to_live(id, false).await?.1.granted_seconds
            == LONGEST_TTL_SECONDS
        {
            eprintln!(
                "lease {id} had ended in etcd, and will not expire; revoke it to delete its keys"
            );
        }
    }
    Ok(format!(
        "finished at revision {revision}, without etcd's users and later writes. Restart its \
         clients, which may have seen later revisions"
    ))
}

async fn stop_and_switch(
    etcd: &Etcd,
    synod: &Synod,
    users: Users,
    max_pause: Duration,
) -> Result<String, Failure> {
    synod.wait_for(etcd.header().await?).await?;
    // Each attempt has an alarm of its own, and leaves those of others, whose outcome it does not know.
    let (id, began) = (RandomState::new().hash_one(0) | 1, Instant::now());
    eprintln!("stopping etcd's writes; if this command does not complete, run it again");
    let prepared = match set_alarm(etcd, AlarmAction::Activate, id).await {
        Ok(()) => tokio::time::timeout(max_pause, Box::pin(last_entry(etcd, synod, users))).await,
        Err(failure) => Ok(Err(failure)),
    };
    let failure = match prepared {
        Ok(Ok(last)) => match synod.request(&last).await? {
            Ok(status) => {
                return Ok(format!(
                    "finished at revision {}; writes paused for {}. etcd now rejects writes: stop \
                     it, and point its clients at Synod",
                    status.revision,
                    output::duration(began.elapsed())
                ));
            }
            Err(refusal) => refused(refusal),
        },
        Ok(Err(failure)) => failure,
        Err(_) => Failure::Failed("the switch needs more than --max-pause; raise it".into()),
    };
    let disarmed = set_alarm(etcd, AlarmAction::Deactivate, id).await;
    match disarmed.and(rejects_writes(etcd).await).map_err(Failure::report) {
        Ok(false) => eprintln!("the move is not finished, and etcd accepts writes again"),
        _ => eprintln!("etcd may still reject writes; finish again, or run `etcdctl alarm disarm`"),
    }
    Err(failure)
}

/// Reads what a watch does not deliver, while nobody writes to etcd.
async fn last_entry(etcd: &Etcd, synod: &Synod, users: Users) -> Result<FollowCommand, Failure> {
    let header = etcd.header().await?;
    let mut leases = BTreeMap::new();
    let (_, ids) = etcd.remote.lease_list().await.map_err(EtcdError::Request)?;
    for ids in ids.chunks(CONCURRENT_REQUESTS) {
        let ttls = try_join_all(ids.iter().map(|id| etcd.ttl(*id))).await?;
        leases.extend(ids.iter().zip(ttls).filter_map(|(id, ttl)| Some((*id, ttl?))));
    }
    let users =
        if users.are_current(etcd).await? { users } else { Users::read(etcd, synod).await? };
    synod.wait_for(header).await?;
    let count = count_keys(&etcd.remote, "", header.revision).await.map_err(EtcdError::Request)?;
    if count != count_keys(&synod.remote, "", header.revision).await? {
        return Err(Failure::Failed("the keys differ; see `synod move verify`".into()));
    }
    Ok(FollowCommand::Finish { revision: header.revision, leases, users: users.commands })
}

async fn set_alarm(etcd: &Etcd, action: AlarmAction, member_id: u64) -> Outcome {
    let alarm = pb::AlarmType::Corrupt.into();
    let request = pb::AlarmRequest { action: action.into(), member_id, alarm };
    etcd.call::<()>(ALARM_PATH, request.encode_to_vec()).await?;
    Ok(())
}

async fn rejects_writes(etcd: &Etcd) -> Result<bool, Failure> {
    let all: pb::AlarmResponse = etcd.call(ALARM_PATH, vec![]).await?;
    Ok(all.alarms.iter().any(|own| own.alarm() == pb::AlarmType::Corrupt))
}

const ALARM_PATH: &str = "/etcdserverpb.Maintenance/Alarm";
/// What Synod gives a lease that etcd no longer has.
const LONGEST_TTL_SECONDS: i64 = 9_000_000_000;
const ALREADY_FINISHED: &str = "the move is already finished";
/// With `--keep-writable`, etcd's revision must stay the same for at least this long.
const QUIET_TIME: Duration = Duration::from_secs(2);
