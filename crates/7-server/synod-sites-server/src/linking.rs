//! Creates, updates and removes links at both of their ends.

use std::time::Duration;

use synod_redis::sites::{self, SiteError, SiteStatus};
use synod_resp::sites::{LinkStatus, NOT_A_SITE};
use tokio::time::timeout;

use crate::admin::Changed;
use crate::message::{refused, timed_out};
use crate::peer::Peer;
use crate::records::Record;
use crate::remote::RemoteSite;
use crate::server::SitesServer;

impl SitesServer {
    pub async fn link(&self, peer: Peer, own_name: Option<String>) -> Result<Changed, SiteError> {
        let mut remote = RemoteSite::new(&peer)?;
        let here = SiteStatus::read(&self.local).await?;
        let own_name = own_name.unwrap_or_else(|| here.name().to_owned());
        if own_name.is_empty() {
            return Err(refused(format!("{NOT_A_SITE}, or pass --name")));
        }
        let there = SiteStatus::read(&remote).await?;
        let (name, partitions) = (there.name(), there.partitions.len() as u32);
        if name.is_empty() {
            return Err(refused("the other cluster is not a site; run `synod sites init` there"));
        }
        // Also for a named site, whose initialization may have been interrupted.
        let partitions = here.name().is_empty().then_some(partitions);
        let Changed { notes, .. } = Box::pin(self.init(own_name, Vec::new(), partitions)).await?;

        let new_link = self.records.reserve_id(name).await?;
        remote.own_links.insert(new_link);
        for (ours, theirs) in here.partitions.iter().zip(&there.partitions) {
            let end = ours.links.iter().find(|end| end.name == name && end.site == theirs.site);
            remote.own_links.extend(end.map(|end| end.link));
        }
        let link = sites::link(&self.local, &remote, new_link).await?;
        self.records.put(name, link, peer).await?;
        Ok(Changed { site: name.to_owned(), notes })
    }

    pub async fn remove(&self, name: String) -> Result<Changed, SiteError> {
        let here = SiteStatus::read(&self.local).await?;
        let record = self.records.all().await?.remove(&name);
        let notes = match here.links().into_iter().find(|end| end.name == name) {
            Some(end) => self.remove_ends(here.name(), &end, record).await?,
            // After a restore, the other end may still serve the cluster that was backed up.
            None if record.is_some() => Vec::new(),
            None => {
                return Err(refused(format!("there is no link to {name}; see `synod sites list`")));
            }
        };
        self.records.delete(&name).await?;
        Ok(Changed { site: name, notes })
    }

    /// Returns the notes for the operator.
    async fn remove_ends(
        &self,
        own_name: &str,
        end: &LinkStatus,
        record: Option<Record>,
    ) -> Result<Vec<String>, SiteError> {
        let LinkStatus { name, unsent, link, .. } = end;
        let other_end = match record.filter(|record| record.link == *link) {
            Some(record) => {
                let removed = timeout(REMOVE_TIMEOUT, remove_other_end(&record)).await;
                removed.unwrap_or_else(|_| Err(timed_out()))
            }
            None => Err(refused("this site does not dial it")),
        };
        let has_exchanged = sites::has_finished_first_exchange(&self.local, name).await?;
        sites::unlink(&self.local, name).await?;
        let of_other_end = match other_end {
            Ok(Some(unsent)) => format!("changes not received from {name}: {unsent}"),
            Ok(None) => format!("{name} had already removed its end"),
            Err(why) => format!(
                "the end at {name} was not removed ({why}); run `synod sites remove {own_name}` there"
            ),
        };
        let mut notes = vec![format!("changes not sent to {name}: {unsent}"), of_other_end];
        if !has_exchanged {
            notes.push(format!(
                "the first exchange with {name} may not have finished; keys that exist at both \
                 sites can lack changes that were received, and if this site was removed or \
                 restored before, it can still have keys that were deleted meanwhile; linking it \
                 again brings both"
            ));
        }
        Ok(notes)
    }
}

/// Returns how many changes that end had not sent, or `None` if it was already gone.
async fn remove_other_end(record: &Record) -> Result<Option<u64>, SiteError> {
    let mut remote = RemoteSite::new(&record.peer)?;
    remote.own_links.insert(record.link);
    let ends = SiteStatus::read(&remote).await?.links();
    let Some(end) = ends.into_iter().find(|end| end.link == record.link) else { return Ok(None) };
    sites::unlink(&remote, &end.name).await.map(|()| Some(end.unsent))
}

const REMOVE_TIMEOUT: Duration = Duration::from_secs(30);
