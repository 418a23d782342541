//! Reading keys: ranges at the current or an older revision, in one go. Large ones go in steps:
//! `range_walk.rs`.

use synod_base::Revision;
use synod_storage::engine::EngineError;

use super::machine::Kv;
use super::selection::Selection;
use super::{RangeRequest, RangeResult, Refusal, validate_range};

impl Kv {
    /// Answers a read from the state as applied so far.
    pub fn range(
        &self,
        request: &RangeRequest,
    ) -> Result<Result<RangeResult, Refusal>, EngineError> {
        match validate_range(request).and_then(|()| self.readable(request.revision)) {
            Ok(at) => self.read_range(request, at).map(Ok),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    /// The revision that a read asking for `revision` reads at.
    pub(super) fn readable(&self, revision: Revision) -> Result<Revision, Refusal> {
        if revision > self.revision {
            Err(Refusal::FutureRevision { current: self.revision })
        } else if revision.0 <= 0 {
            Ok(self.revision)
        } else if revision < self.compacted {
            Err(Refusal::Compacted { compacted: self.compacted })
        } else {
            Ok(revision)
        }
    }

    /// Reads at a readable revision.
    pub(super) fn read_range(
        &self,
        request: &RangeRequest,
        at: Revision,
    ) -> Result<RangeResult, EngineError> {
        let mut selection = Selection::default();
        for entry in self.index.range(&request.range, at) {
            selection.visit(request, entry, at, false);
        }
        selection.load(request, self.cached_loader())
    }
}
