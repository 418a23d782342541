//! [`Draft`]: the table or topic that a restore fills out of sight, and that then gets its name in one step.
//!
//! The cluster removes a draft whose lease has ended, so a killed command leaves nothing behind. A cluster
//! below format 6 has no drafts. It takes a copy only under a name that no application writes to.

use std::io::Write;
use std::sync::Mutex;

use synod::client::{Remote, Session};
use synod::tables::{Ask, Reply, TableError, Tables};
use synod_base::{FormatVersion, LeaseId, lock};
use synod_tables::{DraftCall, draft_name};

use crate::cli::Outcome;
use crate::cli::deleted::Kind;
use crate::cli::failure::Failure;
use crate::cli::table::with_retries;

/// The names of a restored table, topic, directory or queue.
#[derive(Clone, Copy)]
pub struct Names<'a> {
    pub source: &'a str,
    pub target: &'a str,
    pub replace: bool,
    /// The user has stopped the application that uses the name.
    pub in_place: bool,
}

/// A name for a table or topic that was free, or may be replaced.
pub struct Destination<'a> {
    kind: Kind,
    names: Names<'a>,
    has_drafts: bool,
}

pub struct Draft<'a> {
    destination: &'a Destination<'a>,
    remote: Remote,
    /// `None` in a cluster without drafts.
    session: Option<Session<Remote>>,
    /// The caller creates and fills the table or topic with this name.
    pub name: String,
}

impl Names<'_> {
    /// Fails unless the copy may be visible while it is written. `why` says why it must be.
    pub fn allow_visible_copy(self, why: &str) -> Outcome {
        if self.replace || (self.source == self.target && !self.in_place) {
            return Err(Failure::Failed(format!(
                "nothing was restored: {why}, so the copy could overwrite new writes; leave out \
                 --replace, and give it another name with --as, or stop its clients and use --in-place"
            )));
        }
        eprintln!("synod: warning: {why}, so do not use the copy until this command has ended");
        Ok(())
    }
}

impl<'a> Destination<'a> {
    /// Fails early if the restore would be refused at its end.
    pub async fn check(kind: Kind, names: Names<'a>, remote: &Remote) -> Result<Self, Failure> {
        let destination = Destination { kind, names, has_drafts: has_drafts(remote).await? };
        if destination.has_drafts {
            let table = kind.catalog_name(&draft_name(names.target, LeaseId::NONE));
            let ask = Ask::Draft { table, call: DraftCall::Check { replace: names.replace } };
            let checked = with_retries(|| remote.ask(ask.clone())).await;
            checked.map_err(|error| destination.refusal(error))?;
        } else {
            names.allow_visible_copy(BELOW_FORMAT_6)?;
        }
        Ok(destination)
    }

    pub async fn begin(&self, remote: &Remote) -> Result<Draft<'_>, Failure> {
        let (mut session, mut name) = (None, self.names.target.to_owned());
        if self.has_drafts {
            let opened = session.insert(Session::open(remote, LEASE_SECONDS).await?);
            name = draft_name(&name, opened.lease());
        }
        Ok(Draft { destination: self, remote: remote.clone(), session, name })
    }

    pub fn has_drafts(&self) -> bool {
        self.has_drafts
    }

    /// Prints the result. `what` is, for example, "3 rows".
    pub fn report(&self, what: &str, remark: &str) -> Outcome {
        let (noun, name, mut out) = (self.kind.noun(), self.names.target, std::io::stdout());
        writeln!(out, "restored {what} to {noun} {name}{remark}")?;
        if self.names.replace {
            writeln!(out, "if a {noun} had this name, it is in `synod {noun}s list --deleted`")?;
        }
        Ok(())
    }

    fn refusal(&self, error: TableError) -> Failure {
        let (noun, name) = (self.kind.noun(), self.names.target);
        match error {
            TableError::Exists(_) => Failure::Failed(format!(
                "{noun} {name} already exists, and was not changed; choose another name with --as, \
                 or use --replace, which keeps the current {noun} for `undelete`"
            )),
            error => error.into(),
        }
    }
}

impl Draft<'_> {
    /// Publishes the draft if it was filled, and otherwise has the cluster remove it.
    pub async fn finish<T>(self, filled: Result<T, Failure>) -> Result<T, Failure> {
        let noun = self.destination.kind.noun();
        let result = match (filled, &self.session) {
            (Ok(filled), Some(_)) => self.publish().await.map(|()| filled),
            (Err(Failure::Failed(why)), Some(_)) => {
                Err(Failure::Failed(format!("nothing was restored: {why}")))
            }
            (Err(failure), None) => {
                let name = &self.name;
                eprintln!("synod: {noun} {name} is incomplete; see `synod {noun}s delete --purge`");
                Err(failure)
            }
            (result, _) => result,
        };
        if let Some(session) = self.session {
            // If this fails, the lease expires.
            drop(session.close().await);
        }
        result
    }

    async fn publish(&self) -> Outcome {
        let Destination { kind, names, .. } = self.destination;
        let ask = |call| self.remote.ask(Ask::Draft { table: kind.catalog_name(&self.name), call });
        let Reply::Table(draft) = with_retries(|| ask(DraftCall::Describe)).await? else {
            return Err(Failure::Failed("the node did not describe the restored copy".into()));
        };
        let unknown = Mutex::new(None);
        let published = with_retries(|| async {
            let result = ask(DraftCall::Publish { id: draft.id(), replace: names.replace }).await;
            if let Err(error @ TableError::Unknown(_)) = &result {
                *lock(&unknown) = Some(error.clone());
            }
            result.map_err(TableError::into_retryable)
        });
        match (published.await, lock(&unknown).take()) {
            (Ok(_), _) => Ok(()),
            (Err(last), Some(unknown)) => Err(Failure::Failed(format!(
                "{unknown}; then: {last}; check whether {} {} is the restored one before retrying",
                kind.noun(),
                names.target
            ))),
            (Err(error), None) => Err(self.destination.refusal(error)),
        }
    }
}

/// Whether the cluster has format 6.
pub async fn has_drafts(remote: &Remote) -> Result<bool, Failure> {
    match remote.ask(Ask::Format).await {
        Ok(reply) => Ok(matches!(reply, Reply::Format(format) if format >= FormatVersion::V6.0)),
        // An older node does not know the request.
        Err(TableError::Invalid(_)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

pub const BELOW_FORMAT_6: &str = "the cluster needs `synod upgrade finish` to restore out of sight";
/// It covers several elections. The draft of a killed command keeps its disk space for this long.
const LEASE_SECONDS: i64 = 20;
