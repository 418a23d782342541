//! Calls that a leader holds open: blocked commands and polls for published messages.

use synod_base::ProposalId;
use synod_resp::partition::Answer;

pub(crate) type Answers = Vec<(ProposalId, Answer)>;

/// A held call is answered after this time and then repeated, because calls between nodes time out.
pub(crate) const LONG_POLL_MS: u64 = 1000;

/// A caller that has not polled again within this time is considered gone.
pub(crate) const CALLER_TIMEOUT_MS: u64 = 5000;
