//! [`Caller`]: who waits for the results of some commands of a log entry.

use bytes::Bytes;
use synod_base::{ProposalId, Wire};
use synod_request::groups::{CallError, CallResult, Outcome};

pub(crate) struct Caller {
    pub id: ProposalId,
    /// For a `Writes` call, the check of each command. Only those that have passed are in the entry.
    pub checks: Option<Vec<Result<(), CallError>>>,
}

impl Caller {
    /// The number of its commands in the entry.
    pub fn command_count(&self) -> usize {
        self.checks.as_ref().map_or(1, |checks| checks.iter().flatten().count())
    }

    /// Takes the results of its commands.
    pub fn outcome(&self, results: &mut impl Iterator<Item = Bytes>) -> Outcome {
        let mut next = || Outcome::Answer(results.next().expect("each command has one result"));
        let Some(checks) = &self.checks else { return next() };
        let all: Vec<CallResult> = checks.iter().map(|check| check.map(|()| next())).collect();
        Outcome::Answer(all.to_bytes())
    }
}

pub(crate) fn ids_of(callers: Vec<Caller>) -> impl Iterator<Item = ProposalId> {
    callers.into_iter().map(|caller| caller.id)
}
