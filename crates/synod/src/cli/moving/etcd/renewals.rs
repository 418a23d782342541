//! After the finish, etcd still renews leases for the clients that have not moved. Synod must not expire
//! those, or a lock would have two holders.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use synod::client::{ClientError, Kv, Remote};
use synod_base::LeaseId;

use super::source::{CONCURRENT_REQUESTS, Etcd, EtcdError};
use super::target::{Synod, is_transient};
use crate::cli::{Failure, Outcome};

/// Returns when etcd has stopped, or none of its leases is alive.
pub(super) async fn pass_on(etcd: &Etcd, synod: &Synod) -> Outcome {
    let (remote, mut leases) = synod.leases().await?;
    if !leases.is_empty() {
        eprintln!("passing on the renewals of leases until etcd stops");
    }
    let mut reached = Instant::now();
    while !leases.is_empty() {
        let mut alive = Vec::new();
        for ids in leases.chunks(CONCURRENT_REQUESTS) {
            match try_join_all(ids.iter().map(|id| renew(etcd, remote, *id))).await {
                Ok(kept) => {
                    reached = Instant::now();
                    alive.extend(kept.into_iter().flatten());
                }
                Err(EtcdError::Request(ClientError::Unreachable { .. })) => {
                    if reached.elapsed() >= STOPPED_AFTER {
                        return Ok(());
                    }
                    alive.extend_from_slice(ids);
                }
                Err(EtcdError::Request(error)) if !is_transient(&error) => {
                    return Err(EtcdError::Request(error).into());
                }
                Err(error) => {
                    let _exit_code = Failure::from(error).report();
                    alive.extend_from_slice(ids);
                }
            }
        }
        leases = alive;
        tokio::time::sleep(INTERVAL).await;
    }
    Ok(())
}

/// Returns the lease if it is alive on both sides.
async fn renew(etcd: &Etcd, synod: &Remote, id: LeaseId) -> Result<Option<LeaseId>, EtcdError> {
    let old = etcd.remote.lease_time_to_live(id, false).await?.1.remaining_seconds;
    let new = synod.lease_time_to_live(id, false).await.map_err(Failure::from)?.1.remaining_seconds;
    if (0..=old).contains(&new) {
        synod.lease_keep_alive(id).await.map_err(Failure::from)?;
    }
    Ok((old >= 0 && new >= 0).then_some(id))
}

/// Well below the shortest TTL, which is two seconds.
const INTERVAL: Duration = Duration::from_millis(400);
/// An etcd that is unreachable for less time may be restarting.
const STOPPED_AFTER: Duration = Duration::from_secs(20);
