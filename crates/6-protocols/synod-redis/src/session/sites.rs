//! Consistency across sites: `SYNOD.SYNC`, `SYNOD.SEEN`, `SYNOD.AWAIT`, and `INFO sites`.

use std::time::Duration;

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::sites::{Progress, SiteId, SiteRequest, SiteResponse};
use tokio::time::{Instant, sleep, timeout};

use super::{Session, int};
use crate::partition_client::CommandError;
use crate::sites::{LocalSite, SiteStatus, call_all};

/// For each partition, its ID and the number of its last change.
type Token = Vec<(SiteId, u64)>;

impl Session<'_> {
    pub(super) async fn site_command(&mut self, name: &str, args: &[Bytes]) -> Reply {
        // `SYNOD.SYNC` and `SYNOD.SEEN` vouch for the connection's writes.
        if name != "synod.await"
            && let Err(error) = self.wait_for_commits().await
        {
            return self.error_reply(error);
        }
        let site = LocalSite(self.service.clone());
        let run = async {
            match (name, args) {
                ("synod.sync", [count, limit]) => sync(&site, int(count)?, duration(limit)?).await,
                ("synod.await", [token, limit]) => {
                    await_token(&site, token, duration(limit)?).await
                }
                _ => seen(&site).await,
            }
        };
        let result = tokio::select! {
            biased;
            result = run => Some(result),
            () = self.connection.closed() => None,
            () = self.client.killed() => None,
        };
        self.is_closing |= result.is_none();
        let closing = || Err(CommandError::NotExecuted("the connection is closing".into()));
        result.unwrap_or_else(closing).unwrap_or_else(|error| self.error_reply(error))
    }

    /// The lines of the section `Sites`.
    pub(super) async fn site_info(&mut self) -> Result<String, CommandError> {
        let status = SiteStatus::read(&LocalSite(self.service.clone())).await?;
        let (name, tombstones, links) = (status.name(), status.tombstones(), status.links());
        let mut lines =
            format!("site_name:{name}\nsite_tombstones:{tombstones}\nsite_links:{}\n", links.len());
        for (index, link) in links.iter().enumerate() {
            lines += &format!(
                "link{index}:name={},lag_ms={},unsent={},held_tombstones={},clock_offset_ms={}\n",
                link.name, link.lag_ms, link.unsent, link.held_tombstones, link.clock_offset_ms
            );
        }
        Ok(lines)
    }
}

/// Counts the linked sites that have all changes that this site had when the command began.
async fn sync(site: &LocalSite, wanted: i64, limit: Duration) -> Result<Reply, CommandError> {
    let goal = progress(site, &[]).await?;
    let count_in = |all: &[Progress]| {
        let has_all = |name: &&String| {
            let mut both = all.iter().zip(&goal);
            both.all(|(now, then)| now.acknowledged.get(*name) >= Some(&then.last_number))
        };
        all[0].acknowledged.keys().filter(has_all).count() as i64
    };
    let mut count = count_in(&goal);
    if count < wanted {
        let is_done = |all: &[Progress]| {
            count = count_in(all);
            count >= wanted
        };
        poll(site, &[], limit, is_done).await;
    }
    Ok(count.into())
}

async fn seen(site: &LocalSite) -> Result<Reply, CommandError> {
    let part = |own: &Progress| format!("{:x}-{:x}", own.site, own.last_number);
    Ok(Vec::from_iter(progress(site, &[]).await?.iter().map(part)).join(".").into())
}

async fn await_token(
    site: &LocalSite,
    text: &[u8],
    limit: Duration,
) -> Result<Reply, CommandError> {
    let token = parse_token(text).ok_or(INVALID_TOKEN)?;
    let is_done = |all: &[Progress]| all.iter().zip(&token).all(|(own, part)| own.seen >= part.1);
    let first = progress(site, &token).await?;
    if first.len() != token.len() {
        return Err(INVALID_TOKEN.into());
    } else if is_done(&first) || poll(site, &token, limit, is_done).await {
        return Ok(Reply::OK);
    }
    Err("LAGGING this site does not yet have all writes of the session; wait again, or use the site \
         that issued the token"
        .into())
}

/// Returns whether the condition came true in time. It keeps waiting during an election.
async fn poll(
    site: &LocalSite,
    token: &[(SiteId, u64)],
    limit: Duration,
    mut is_done: impl FnMut(&[Progress]) -> bool,
) -> bool {
    let started_at = Instant::now();
    let wait = async {
        loop {
            sleep((started_at.elapsed() / 8).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
            if progress(site, token).await.is_ok_and(|all| is_done(&all)) {
                break;
            }
        }
    };
    timeout(limit, wait).await.is_ok()
}

/// Never empty.
async fn progress(
    site: &LocalSite,
    token: &[(SiteId, u64)],
) -> Result<Vec<Progress>, CommandError> {
    let request = |index: usize| SiteRequest::Progress(token.get(index).map_or(0, |part| part.0));
    let responses = call_all(site, request).await?;
    if responses.is_empty() {
        return Err(format!("ERR {}", synod_resp::sites::NOT_A_SITE).into());
    }
    let progress = |response| match response {
        SiteResponse::Progress(progress) => Ok(progress),
        _ => Err(CommandError::unexpected()),
    };
    responses.into_iter().map(progress).collect()
}

fn parse_token(text: &[u8]) -> Option<Token> {
    let hex = |digits| u64::from_str_radix(digits, 16).ok();
    let parts = str::from_utf8(text).ok()?.split('.').map(|part| part.split_once('-'));
    parts.map(|part| hex(part?.0).zip(hex(part?.1))).collect()
}

/// In milliseconds. As for `WAIT`, 0 means no limit.
fn duration(word: &[u8]) -> Result<Duration, CommandError> {
    match int(word)? {
        0 => Ok(Duration::MAX),
        millis @ 1.. => Ok(Duration::from_millis(millis as u64)),
        _ => Err("ERR timeout is negative".into()),
    }
}

const INVALID_TOKEN: &str = "ERR invalid session token; get one with SYNOD.SEEN at a linked site";
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(2);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);
